"""Learning the members of a cluster: conformance case 23."""

import contextlib
import os
import threading

import pytest

import taskraft
from authority import Authority, token_for
from mocks import Mock
from taskraft._transport.masters import Masters
from taskraft._transport.members import Roster
from workers import until

STOPPING = (503, {"reason": "STOPPING"})


class Member(Mock):
    """Answers with its address, after the rejections that it was given."""

    def __init__(self, context=None):
        self.rejections = 0
        super().__init__(lambda _: None, context)

    def answer(self, request):
        self.rejections -= 1
        return STOPPING if self.rejections >= 0 else (200, {"by": self.address})

    def calls(self):
        return [path for _, path, _, _ in self.requests]


def announce(members, by, cluster="ours"):
    """The first member leads."""
    for server in by:
        listed = ",".join(member.address for member in members)
        server.headers = {"Taskraft-Cluster": cluster, "Taskraft-Members": listed, "Taskraft-Leader": f"http://{members[0].address}"}


@pytest.fixture
def site():
    """A client, the server that it is configured with, and two more."""
    with Member() as given, Member() as second, Member() as third:
        with contextlib.closing(Masters(taskraft.Settings((given.address,)), 30.0)) as client:
            yield client, given, second, third


def test_calls_follow_the_members(site):
    client, given, second, third = site
    announce([second, given], by=[given, second])
    until(lambda: client.get("/")["by"] == second.address, "calls go to the leader")
    announce([third], by=[given, second, third])
    client.get("/")
    before = second.calls()
    given.rejections = 10**6
    assert client.get("/")["by"] == third.address
    given.rejections, third.rejections = 2, 10**6
    assert client.get("/")["by"] == given.address, "a configured address is never forgotten"
    assert second.calls() == before, "a removed member is"


def test_an_idle_client_learns_and_leaves_a_silent_master(site):
    client, given, second, _ = site
    announce([given], by=[given])
    client.get("/")
    announce([given, second], by=[given, second])
    until(lambda: second.address in client.pool.roster.members, "the new member is known")
    given.awake.clear()
    assert client.get("/", answer_time=600)["by"] == second.address


def test_a_proxy_stays_in_use(site):
    client, proxy, silent, foreign = site
    silent.awake.clear()
    announce([foreign, silent], by=[proxy, silent])
    announce([foreign], by=[foreign], cluster="theirs")

    def explored():
        proxy.rejections = 2
        assert client.get("/", answer_time=600)["by"] == proxy.address
        return foreign.checks > 1 and silent.checks

    until(explored, "the members have been probed")
    assert silent.calls() == foreign.calls() == []


def test_another_cluster_takes_over_a_learned_address(site):
    client, given, second, _ = site
    announce([second, given], by=[given, second])
    until(lambda: client.get("/")["by"] == second.address, "calls go to the leader")
    announce([second], by=[second], cluster="theirs")
    client.close()
    assert client.get("/")["by"] == given.address


def test_learned_members_are_verified(tmp_path):
    ours, other = Authority(tmp_path / "ours"), Authority(tmp_path / "other")
    with Member(ours.server()) as given, Member(other.server()) as foreign, Member() as plain:
        announce([plain, foreign], by=[given, plain, foreign])
        with contextlib.closing(Masters(taskraft.Settings((given.address,), token=token_for(ours.pin)))) as client:
            given.rejections = 1
            client.get("/")
            until(client.pool.liveness.explored, "the members have been probed")
        assert not (plain.requests or plain.probes or plain.checks or foreign.requests or foreign.probes or foreign.checks)
    assert [str(a) for a in Roster("c", "http://a:1,,b,u@c:1,[::1]:2", tls=True).addresses()] == ["https://[::1]:2"]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_fork_keeps_the_members_and_ends_the_thread(site):
    client, given, second, _ = site
    announce([given, second], by=[given, second])
    client.get("/")
    threads = [t for t in threading.enumerate() if t.name == "taskraft-members"]
    pid = os.fork()
    if pid == 0:
        os._exit(int(second.address not in client.pool.roster.members))
    assert os.waitpid(pid, 0)[1] == 0
    until(lambda: threads and not any(t.is_alive() for t in threads), "the thread ends")
