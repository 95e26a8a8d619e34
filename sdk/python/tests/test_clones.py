"""Forks and clones of a process, which must not pass for their original."""

import os
import subprocess
import sys
import threading
import time

import pytest

import taskraft
from mocks import Mock
from places import ROOT
from taskraft._transport import numbers
from taskraft._transport.masters import Masters

DONE = (200, {"id": "7"})
REUSED = (409, {"reason": "CALL_ID_REUSED"})

# It forks as uWSGI does, without Python's hooks, with a connection open, threads started and the
# lock of the default client held.
FORKS_IN_C = """
import asyncio, ctypes, os, sys, time, taskraft

client = taskraft.connect(sys.argv[1])
asyncio.run(client.submit(taskraft.call("parent")))
time.sleep(0.2)  # until the thread of that call is idle
sys.modules["taskraft._client.client"]._lock.get().acquire()
for _ in range(2):
    if (child := ctypes.PyDLL(None).fork()) == 0:
        asyncio.run(taskraft.task(lambda: None, kind="child").submit())
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
client.submit_sync(taskraft.call("parent"))
"""


def sent(mock):
    """Returns the words of Taskraft-Call, for each request."""
    return [headers["Taskraft-Call"].split() for _, _, headers, _ in mock.requests]


def masters(mock):
    return Masters(taskraft.Settings((mock.address,)), 10.0)


@pytest.mark.skipif(not hasattr(os, "fork"), reason="there is no fork here")
def test_a_fork_without_hooks_shares_nothing():
    connections = []

    def answer(_):
        connections.append(threading.current_thread())  # the server has one for each
        return DONE

    with Mock(answer) as one:
        command = [sys.executable, "-B", "-c", FORKS_IN_C, one.address]
        subprocess.run(command, cwd=ROOT, check=True, timeout=60)
    parent, first, second, again = sent(one)
    assert len({parent[0], first[0], second[0]}) == 3 and again[:2] == [parent[0], "2"]
    assert len(set(connections)) == 3 and connections[0] is connections[3]


@pytest.mark.parametrize("before", [[], [None]], ids=["first attempt", "after a lost answer"])
def test_a_reused_call_id_is_replaced(before):
    answers = iter([DONE, *before, REUSED, DONE, DONE])
    with Mock(lambda m: next(answers)) as one:
        call = masters(one)
        for _ in range(3):
            assert call.change("POST", "/v1/tasks", {}) == DONE[1]
        *_, rejected, renewed, later = sent(one)
        assert rejected[0] == sent(one)[0][0] != renewed[0]
        assert (renewed[1:], later) == (["1", "1"], [renewed[0], "2", "2"])


def test_renewals_are_limited():
    with Mock(lambda m: REUSED) as one, pytest.raises(taskraft.Refused, match="CALL_ID_REUSED"):
        masters(one).change("POST", "/v1/tasks", {})


def test_a_call_that_may_have_been_carried_out_gets_no_new_id():
    answers = iter([None, (400, {"reason": "CALL_FORGOTTEN"}), DONE])
    with Mock(lambda m: next(answers)) as one:
        call = masters(one)
        with pytest.raises(taskraft.Refused, match="CALL_FORGOTTEN"):
            call.change("POST", "/v1/tasks", {})
        call.change("POST", "/v1/tasks", {})
        first, retry, later = sent(one)
        assert first[0] == retry[0] != later[0]


def test_retries_never_look_like_those_of_a_forgotten_client(monkeypatch):
    answers = iter([(400, {"reason": "INVALID_FIELD"}), DONE, DONE])
    with Mock(lambda m: next(answers)) as one:
        call = masters(one)
        with pytest.raises(taskraft.Refused):
            call.change("POST", "/v1/tasks", {})
        call.change("POST", "/v1/tasks", {})
        monkeypatch.setattr(numbers, "KEEP_IDLE", -1.0)
        call.change("POST", "/v1/tasks", {})
        _, unknown, idle = sent(one)
        assert unknown[1:] == ["2", "1"] and idle[1:] == ["1", "1"] and idle[0] != unknown[0]


@taskraft.task(queue="clones")
def nothing() -> None:
    pass


def polls(mock):
    return [path for _, path, _, _ in list(mock.requests) if path.endswith(":poll")]


def test_a_worker_parts_from_its_clone():
    class Contested(Mock):
        def answer(self, request):
            if request[1] in polls(self)[:1]:
                return 409, {"reason": "STREAM_REPLACED"}
            time.sleep(0.05)
            return 200, {}

    with Contested(lambda m: None) as one:
        client = taskraft.Client(taskraft.Settings((one.address,)))
        worker = taskraft.Worker(nothing, client=client)
        worker.start()
        first, end = worker.id, time.monotonic() + 30
        while len(set(polls(one))) < 2 and time.monotonic() < end:
            time.sleep(0.05)
        worker.stop()
        assert worker.id != first and polls(one)[-1] == f"/v1/workers/{worker.id}:poll"


@pytest.mark.skipif(not hasattr(os, "fork"), reason="there is no fork here")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_fork_does_not_end_the_session_of_its_parent():
    with Mock(lambda m: (time.sleep(0.05), (200, {}))[1]) as one:
        client = taskraft.Client(taskraft.Settings((one.address,)))
        worker = taskraft.Worker(nothing, client=client)
        worker.start()
        if (child := os.fork()) == 0:
            try:
                worker.stop()
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        assert not [body for *_, body in one.requests if b"goodbye" in body]
        worker.stop()


def test_clones_with_one_client_id_lose_no_task(taskraft_master, monkeypatch):
    """Identical and different submits, under numbers that are taken or already acknowledged."""
    draw, settings = numbers.unique_hex, taskraft_master.client.settings
    shared = draw(16)
    with monkeypatch.context() as patch:
        patch.setattr(numbers, "unique_hex", lambda size: shared if size == 16 else draw(size))
        clones = [taskraft.Client(settings) for _ in range(4)]
        for clone in clones:
            clone.close()  # it draws its client id when it is first used
    original, same, other, late = clones
    submits = [(original, 1), (same, 1), (other, 2), (original, 3), (original, 4), (late, 1)]
    ids = [c.submit_sync(taskraft.call("cloned", n, queue="nobody")).id for c, n in submits]
    assert len(set(ids)) == len(submits)
