"""Awaited calls: no threads, shared requests, one stream for results, and timeouts."""

import asyncio
import json
import signal
import threading

import pytest

import taskraft
from mocks import Mock, NoUpgrade
from places import NOBODY
from taskraft._transport import result_stream, result_waiter, streams, submit_batcher


@taskraft.task(queue="aio")
async def double(n: int) -> int:
    return 2 * n


def idle(n=0, **options):
    """Returns a call that no worker takes."""
    return taskraft.call("idle", n, queue="aio-idle", **options)


def client_of(*addresses):
    return taskraft.Client(taskraft.Settings(addresses))


@pytest.fixture(params=["stream", "polling"])
def client(request, taskraft_master):
    if request.param == "stream":
        yield client_of(taskraft_master.http)
    else:
        with NoUpgrade(taskraft_master.http) as proxy:
            yield client_of(proxy.address)
    assert not result_waiter._waiters.get() and not submit_batcher._batchers.get()


def test_pending_results_delay_no_other(client, monkeypatch):
    monkeypatch.setattr(result_waiter, "MAX_POLLS", 8)
    monkeypatch.setattr(result_waiter, "SHORT_WAIT", 0.05)

    async def main():
        slow = await client.submit_many([idle(n) for n in range(100)])
        waiting = [asyncio.create_task(t.result()) for t in slow + slow[:3]]
        quick = await client.submit(double.call(4))
        assert await quick.result(timeout=15) == 8
        assert not any(w.done() for w in waiting)
        waiting.pop().cancel()  # the other wait for the same task stays
        await client.cancel_all(queue="aio-idle")
        ends = await asyncio.gather(*waiting, return_exceptions=True)
        assert [e.id for e in ends] == [t.id for t in slow + slow[:2]]

    asyncio.run(main())


def test_awaiting_needs_no_thread_and_one_stream(taskraft_master, monkeypatch):
    client, opened = client_of(taskraft_master.http), []
    headers = streams.websocket.upgrade_headers

    def counted():
        opened.append(threading.current_thread())
        return headers()

    monkeypatch.setattr(streams.websocket, "upgrade_headers", counted)
    monkeypatch.setattr(result_stream, "MAX_IDS", 70)
    monkeypatch.setattr(result_stream, "MAX_WATCHED", 200)

    async def run(n):
        return await (await client.submit(double.call(n))).result()

    async def main(count):
        return await asyncio.gather(*map(run, range(count)))

    before = set(threading.enumerate())
    for count in (500, 1, 1):  # a new event loop each time, as under Django's async_to_sync
        assert asyncio.run(main(count)) == [2 * n for n in range(count)]
    assert opened.count(threading.current_thread()) == 1
    assert {t.name for t in set(threading.enumerate()) - before} <= {"taskraft-members"}


def test_results_across_a_restart(taskraft_master):
    client = client_of(taskraft_master.http)

    async def main():
        first, second = await client.submit_many([idle(1), idle(2)])
        waiting = [asyncio.create_task(t.wait()) for t in (first, second)]
        await first.cancel()
        await waiting[0]
        taskraft_master.stop(signal.SIGKILL)
        await asyncio.to_thread(taskraft_master.start)
        await second.cancel()
        assert (await waiting[1]).state == "CANCELLED"

    asyncio.run(main())


def test_positions_in_submit_many_count_from_the_start_of_the_list(taskraft_master):
    client = client_of(taskraft_master.http)

    def step(value=0, **options):
        return taskraft.call("step", value, queue="aio-order", **options)

    for count, value in (1001, 0), (20, "x" * 50_000):
        tasks = client.submit_many_sync([step(value)] * count + [step(after_items=[0, count - 1])])
        after = tasks[-1].record_sync()["spec"]["after"]
        assert list(map(int, after)) == [tasks[0].id, tasks[-2].id]
    with pytest.raises(ValueError, match="got 1000, which a later request"):
        client.submit_many_sync([step(after_items=[1000])] + [step()] * 1000)
    with pytest.raises(taskraft.Refused, match=r"tasks\[1001\].priority.*first 1000") as caught:
        client.submit_many_sync([step()] * 1001 + [step(priority=300)])
    assert list(caught.value.fields) == ["tasks[1001].priority"]
    assert [t.id - tasks[-1].id for t in caught.value.submitted] == list(range(1, 1001))


def test_a_bad_id_fails_alone(client):
    async def main():
        good = await client.submit(double.using(delay=0.2).call(1))
        tasks = [good, client.task(0), client.task(10**12)]
        return await asyncio.gather(*(t.result(60) for t in tasks), return_exceptions=True)

    value, zero, unknown = asyncio.run(main())
    assert (value, type(zero), unknown.reason) == (2, taskraft.Refused, "TASK_NOT_FOUND")


def test_concurrent_submits_share_requests_and_have_their_own_verdicts(taskraft_master):
    async def main(calls):
        return await asyncio.gather(*map(client.submit, calls), return_exceptions=True)

    with NoUpgrade(taskraft_master.http) as proxy:
        client = client_of(proxy.address)
        tasks = asyncio.run(main([idle(n) for n in range(64)]))
        assert [path for _, path, _, _ in proxy.requests] == ["/v1/cluster/status", "/v1/tasks:batch"]
        assert [json.loads(t.record_sync().spec.payload) for t in tasks] == list(range(64))

        same = idle(unique_key="aio")
        again = idle(request_id="aio")
        calls = [same, idle(priority=300), same, again, again, idle(after_items=[0]), idle()]
        first, bad, second, once, twice, item, last = asyncio.run(main(calls))
    assert bad.fields == {"priority": "got 300, want -100 to 100"}
    assert (second.id, second.existing, twice.id) == (first.id, True, once.id)
    assert isinstance(item, taskraft.Refused) and isinstance(last, taskraft.Submitted)


def test_large_submits_are_divided(taskraft_master):
    async def main():
        return await asyncio.gather(*(taskraft.client().submit(idle("x" * 60_000)) for _ in range(40)))

    assert len({t.id for t in asyncio.run(main())}) == 40


def test_a_caller_that_gives_up_leaves_the_others_alone():
    release = threading.Event()

    def answer(mock):
        release.wait(30)
        return 201, {"ids": ["1", "2"]}

    async def main():
        hasty = asyncio.create_task(client.submit(idle(1), timeout=0.5))
        unsent = asyncio.create_task(client.submit(idle(2)))
        patient = asyncio.create_task(client.submit(idle(3)))
        await asyncio.sleep(0)
        unsent.cancel()
        with pytest.raises(taskraft.CallTimeout) as late:
            await hasty
        release.set()
        assert late.value.maybe and (await patient).id == 2

    with Mock(answer) as mock:
        client = client_of(mock.address)
        asyncio.run(main())
    assert [len(json.loads(body)["tasks"]) for *_, body in mock.requests] == [2]


CALLS = {
    "submit": lambda c, end: getattr(c, "submit" + end)(idle(), timeout=0.2),
    "batch": lambda c, end: getattr(c, "batch" + end)([idle()], timeout=0.2),
    "queue": lambda c, end: getattr(c, "queue" + end)("q", timeout=0.2),
    "result": lambda c, end: getattr(c.task(7), "result" + end)(timeout=0.2),
}


@pytest.mark.parametrize("end", ["", "_sync"])
@pytest.mark.parametrize("name", CALLS)
def test_timeouts(name, end):
    def call(client):
        if asyncio.iscoroutine(result := CALLS[name](client, end)):
            asyncio.run(result)

    with Mock(lambda m: None) as frozen:
        frozen.awake.clear()
        with pytest.raises(TimeoutError):
            call(client_of(frozen.address))
    with pytest.raises(taskraft.CallTimeout) as late:
        call(client_of(f"127.0.0.1:{NOBODY}"))
    assert not late.value.maybe and (name == "result" or "refused" in str(late.value))


def test_a_timeout_block(taskraft_master):
    async def main():
        with taskraft.timeout(0.2), pytest.raises(taskraft.CallTimeout):
            later = asyncio.create_task(after_the_block())
            await double.using(delay=600).run(1)
        over.set()
        assert await later == 4

    async def after_the_block():
        await over.wait()
        return await double.run(2)

    over = asyncio.Event()
    asyncio.run(main())
    with pytest.raises(ValueError, match="timeout: got 'soon'"):
        taskraft.client().queue_sync("aio", timeout="soon")


def test_batches_and_run_all(client):
    taken = []

    def calls():
        for n in range(30):
            taken.append(n)
            yield double.using(priority=300 if n == 7 else 0).call(n)

    ends = []
    for ended in client.run_all_sync(calls(), in_flight=4):
        assert len(taken) - len(ends) <= 4
        ends.append(ended)
    assert {e.place: e.value for e in ends} == {n: None if n == 7 else 2 * n for n in range(30)}
    assert [(e.place, e.error.reason) for e in ends if e.error] == [(7, "INVALID_FIELD")]

    async def main():
        batch = await client.batch([idle(), double.call(1)])
        async for ended in batch.results():  # in the order of finishing
            ends.append(ended.place)
            await batch.cancel()

    ends.clear()
    asyncio.run(main())
    assert ends == [1, 0]
