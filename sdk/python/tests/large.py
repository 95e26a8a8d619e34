"""Tasks with large values, and a worker for them."""

import asyncio
import contextlib
import hashlib

import taskraft
from taskraft._client.client import use

KIB, MIB = 1 << 10, 1 << 20
effects = []


def text(size, mark="a"):
    """Returns a string whose JSON has so many bytes."""
    return str(mark).ljust(size - 2, "x")


def digest(value):
    """Keeps a failed assertion from printing megabytes."""
    return hashlib.sha256(repr(value).encode()).hexdigest()


def effect(size, mark):
    effects.append(mark)
    return text(size, mark)


@taskraft.task(kind="large.shout", queue="large")
def shout(value: str, /) -> str:
    return value.upper()


@taskraft.task(kind="large.produce", queue="large")
async def produce(size: int, mark: str = "a") -> str:
    return effect(size, mark)


@taskraft.task(kind="large.collect", queue="large", backoff=(0.01, 0.01))
async def collect(count: int, size: int, parallel: bool = False) -> bool:
    steps = (taskraft.step(str(i), effect, size, i) for i in range(count))
    found = await asyncio.gather(*steps) if parallel else [await step for step in steps]
    if taskraft.attempt().number == 1:
        raise RuntimeError("replay")
    return found == [text(size, i) for i in range(count)]


@contextlib.contextmanager
def working(client, *tasks, **options):
    """Runs a worker for these tasks and those of this module."""
    effects.clear()
    before, worker = use(client), taskraft.Worker(shout, produce, collect, *tasks, slots=4, drain_timeout=0, **options)
    worker.start()
    try:
        worker.wait_known()
        yield worker
    finally:
        worker.stop()
        use(before)
