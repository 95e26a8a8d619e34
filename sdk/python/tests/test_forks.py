"""Processes that a handler forks."""

import multiprocessing
import os
import signal
import sys
import time

import pytest

import taskraft

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the tests fork")


@taskraft.task(queue="forks", max_attempts=1, require={"for": "forks"})
def terminate_children() -> list[int | None]:
    codes = []
    try:
        for _ in range(3):
            child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(600,))
            child.start()
            child.terminate()  # possibly before the child has run at all
            child.join(30)
            codes.append(child.exitcode)
            child.kill()
    finally:
        os.kill(os.getpid(), signal.SIGTERM)  # the worker itself still drains
    return codes


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.usefixtures("taskraft_master")
def test_forks_do_not_inherit_the_signal_handlers_of_the_worker() -> None:
    before = signal.getsignal(signal.SIGTERM)
    task = terminate_children.submit_sync()
    taskraft.Worker(terminate_children, labels={"for": "forks"}).run()
    assert task.result_sync() == [-signal.SIGTERM] * 3
    assert signal.getsignal(signal.SIGTERM) == before
