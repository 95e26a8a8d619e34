"""Calls at a master that has gone silent."""

import concurrent.futures
import itertools
import socket
import threading
import time

import pytest

import taskraft
from mocks import Mock
from taskraft._transport import liveness
from taskraft._transport.masters import Masters
from workers import until

DONE = (200, {"id": "7"})
NEVER = 600.0  # as answer_time: only the probe can end a call within a test


def masters(*addresses):
    found = Masters(taskraft.Settings(addresses), 10.0)
    found.version_check.has_passed = True  # so that the call under test makes the first request
    return found


@pytest.mark.parametrize("wait", [0.0, 20.0])
def test_calls_leave_a_silent_master(wait):
    with Mock(lambda m: DONE) as one, Mock(lambda m: DONE) as two:
        call = masters(one.address, two.address)
        call.get("/")
        one.awake.clear()

        def change(_):
            return call.change("POST", "/v1/tasks", {}, wait=wait, answer_time=NEVER)

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            assert list(pool.map(change, range(4))) == [DONE[1]] * 4
        assert one.probes < 4, "one probe serves all calls"
        first = {h["Taskraft-Nonce"]: h["Taskraft-Call"].split() for _, _, h, _ in one.requests[1:]}
        retries = {h["Taskraft-Nonce"]: h["Taskraft-Call"].split() for _, _, h, _ in two.requests}
        for nonce, number in first.items():
            assert retries[nonce][:2] == number[:2] and retries[nonce][3:] == ["again"]


def test_a_silent_master_is_tried_last():
    refusals = iter([DONE, (503, {"reason": "NO_LEADER"})])
    with Mock(lambda m: DONE) as one, Mock(lambda m: DONE) as two:
        with Mock(lambda m: next(refusals)) as three:
            call = masters(one.address, two.address, three.address)
            one.awake.clear()
            two.leaderless = True
            call.get("/", answer_time=NEVER)
            call.get("/", answer_time=NEVER)
            assert [len(m.requests) for m in (one, two, three)] == [1, 1, 2]


@pytest.mark.parametrize("stage", ["connect", "send"])
def test_silence_before_the_request_is_out(stage):
    with socket.create_server(("127.0.0.1", 0), backlog=0) as frozen, Mock(lambda m: DONE) as two:
        call = masters(f"127.0.0.1:{frozen.getsockname()[1]}", two.address)
        with socket.socket() as other:
            if stage == "connect":
                other.connect(frozen.getsockname())  # fills the backlog: the next one hangs
            assert call.call("POST", "/", bytes(16 << 20), answer_time=NEVER).status == 200


def test_a_slow_call_at_a_live_master_is_sent_once():
    def slow(mock):
        while mock.probes < 2:
            time.sleep(0.01)
        return DONE

    with Mock(slow) as one, Mock(lambda m: DONE) as two:
        two.awake.clear()  # on a busy machine a probe may be late: then there is no better master
        assert masters(one.address, two.address).get("/", answer_time=NEVER) == DONE[1]
        assert (len(one.requests), len(two.requests)) == (1, 0)


def test_calls_stay_while_no_master_answers():
    with Mock(lambda m: DONE) as one, Mock(lambda m: DONE) as two:
        one.awake.clear()
        two.awake.clear()
        threading.Timer(1.6, one.awake.set).start()
        assert masters(one.address, two.address).get("/", answer_time=NEVER) == DONE[1]
        assert (len(one.requests), len(two.requests)) == (1, 0)


def test_calls_leave_a_master_that_knows_no_leader():
    over = threading.Event()
    with Mock(lambda m: (over.wait(), DONE)[1]) as one, Mock(lambda m: DONE) as two:
        one.leaderless = True
        assert masters(one.address, two.address).get("/", answer_time=NEVER) == DONE[1]
        over.set()
        assert len(two.requests) == 1


def test_calls_leave_a_silent_leader_as_soon_as_it_is_replaced(monkeypatch):
    monkeypatch.setattr(liveness, "PROBE_TIME", NEVER)
    with Mock(lambda m: DONE) as one, Mock(lambda m: DONE) as two:
        one.headers["Taskraft-Leader"] = two.headers["Taskraft-Leader"] = f"http://{one.address}"
        call = masters(one.address, two.address)
        call.get("/")
        one.awake.clear()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            answer = pool.submit(call.get, "/", answer_time=NEVER)
            until(lambda: two.probes >= 2, "the follower is asked for its leader")
            assert not two.requests
            two.headers["Taskraft-Leader"] = f"http://{two.address}"
            assert answer.result(60) == DONE[1]


@pytest.mark.parametrize("wait", [0.0, 20.0])
def test_calls_take_another_route_around_a_silent_master_behind_a_proxy(wait):
    with Mock(lambda m: DONE) as proxy:
        call = masters(proxy.address)
        call.get("/")
        silent = proxy.requests[0][2]["Taskraft-Route"]
        proxy.drops = lambda headers: headers["Taskraft-Route"] == silent
        for _ in range(3):
            assert call.change("POST", "/v1/tasks", {}, wait=wait, answer_time=NEVER) == DONE[1]
        assert proxy.dropped.count("/v1/tasks") == 1


def test_calls_pass_a_proxy_that_takes_a_silent_master_in_turn():
    turns = itertools.cycle([True, False, False])
    with Mock(lambda m: DONE) as proxy:
        proxy.drops = lambda headers: next(turns)
        call = masters(proxy.address)
        for _ in range(3):
            assert call.change("POST", "/v1/tasks", {}, answer_time=NEVER) == DONE[1]


@pytest.mark.parametrize("body", [{"reason": "NO_LEADER"}, {}], ids=["of the master", "of the proxy"])
def test_calls_take_another_route_after_a_503(body):
    answers = iter([(503, body), DONE])
    with Mock(lambda m: next(answers)) as proxy:
        masters(proxy.address).get("/")
        assert len({headers["Taskraft-Route"] for _, _, headers, _ in proxy.requests}) == 2


def test_a_late_answer_doubles_the_time_for_a_probe(monkeypatch):
    now = 1000.0
    monkeypatch.setattr(liveness, "time", type("Clock", (), {"monotonic": lambda: now}))
    timeouts = []

    def probe(at, timeout, waiting, route):
        nonlocal now
        timeouts.append(timeout / 2)
        now += 0.75 * timeout
        return True

    watch = liveness.Liveness(2, probe)
    for _ in range(7):
        watch._check(0)
    now += liveness.REMEMBER
    watch._check(0)
    assert timeouts == [0.5, 1, 2, 4, 8, 10, 10, 0.5]
