"""A FastAPI application with a worker in its lifespan, under each pytest fixture."""

import asyncio
import contextlib

import anyio.from_thread
import pytest
from fastapi import FastAPI

import taskraft
from taskraft._periodic import declared

loops = []


@taskraft.task(queue="lifespan", max_attempts=1)
async def on_loop_of_app() -> bool:
    return [asyncio.get_running_loop()] == loops


@taskraft.task(queue="lifespan", max_attempts=1)
def through_thread() -> bool:
    return on_loop_of_app.run_sync()


@taskraft.task(queue="lifespan", max_attempts=1)
async def through_loop() -> bool:
    return await on_loop_of_app.run()


@taskraft.task(queue="elsewhere")
def left_to_the_fixture() -> int:
    return 7


@contextlib.asynccontextmanager
async def lifespan(app):
    loops[:] = [asyncio.get_running_loop()]
    async with taskraft.Worker(slots=16, queues={"lifespan": 1}):
        yield


@contextlib.contextmanager
def serving():
    """Runs the lifespan on the event loop of another thread, as TestClient does."""
    app = FastAPI(lifespan=lifespan)
    with anyio.from_thread.start_blocking_portal() as portal, portal.wrap_async_context_manager(app.router.lifespan_context(app)):
        yield portal


@pytest.mark.parametrize("fixture", ["taskraft_inline", "taskraft_master"])
def test_handlers_run_on_the_loop_of_the_application(fixture, request):
    request.getfixturevalue(fixture)
    with serving() as portal:
        tasks = taskraft.client().submit_many_sync([on_loop_of_app.call()] * 40)
        assert all(task.result_sync(60) for task in tasks)
        assert portal.call(on_loop_of_app.run) and portal.call(through_thread.run)
        assert asyncio.run(on_loop_of_app.run())
        assert left_to_the_fixture.submit_sync().result_sync(60) == 7
    assert on_loop_of_app.submit_sync().result_sync(60) is False


def test_recorder_drains_on_the_loop_of_the_application(taskraft_recorder):
    with serving() as portal:
        task = portal.call(on_loop_of_app.submit)
        assert task.state == "READY"
        taskraft_recorder.drain_sync()
        assert task.result_sync() is True


def test_inline_submit_that_blocks_the_loop_does_not_hang(taskraft_inline):
    with serving() as portal:
        assert portal.call(through_loop.submit_sync).state == "SUCCEEDED"


@pytest.mark.parametrize("fixture", ["taskraft_inline", "taskraft_master"])
def test_hooks_run_and_no_schedule_is_created(fixture, request):
    request.getfixturevalue(fixture)
    seen = []
    taskraft.periodic("@daily")(on_loop_of_app)
    hook = taskraft.on_worker_start(lambda worker: seen.append(worker))
    try:
        with serving():
            assert (seen[-1].slots, seen[-1].under_test) == (16, True)
            assert seen[-1]._declarer is None
    finally:
        taskraft.remove_hook(hook)
        del declared["on_loop_of_app"]
