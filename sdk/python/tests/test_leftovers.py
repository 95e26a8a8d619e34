"""A worker that owns its process leaves nothing of a requeued attempt running."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import taskraft
from places import ROOT
from taskraft._worker import run
from taskraft.testing import Master
from workers import until

PROGRAM = """
import asyncio, atexit, os, pathlib, subprocess, sys, threading, time, taskraft
from taskraft._worker import link, run
from taskraft._worker.process_tree import _processes

run.STOP_GRACE = 0.1
STUBBORN = "trap '' TERM; sleep 600 & echo $! > pid; mv pid begun; wait"
define = taskraft.task(queue="leftovers")

def loop():
    pathlib.Path("begun").write_text("0")
    try:
        while True:
            time.sleep(0.01)
    finally:
        print("unwound")

def block():
    pathlib.Path("begun").write_text("0")
    threading.Event().wait()

@define
def child():
    subprocess.run(STUBBORN, shell=True)

@define
async def async_child():
    await asyncio.create_subprocess_shell(STUBBORN)
    await asyncio.Event().wait()

@define
async def looping_thread():
    await asyncio.to_thread(loop)

@define
async def blocked_thread():
    await asyncio.to_thread(block)

finish = link.Table.finish

def observed_finish(table, attempt, report):
    alive = {entry.pid for entry in _processes()}
    print("overlaps" if int(pathlib.Path("begun").read_text()) in alive else "requeued")
    finish(table, attempt, report)

link.Table.finish = observed_finish
earlier = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
atexit.register(print, "atexit")
taskraft.Worker(globals()[sys.argv[1]], drain_timeout=0).run()
print("spared" if earlier.poll() is None else "killed")
sys.exit(7)
"""


@pytest.mark.parametrize("kind", ["child", "async_child", "looping_thread", "blocked_thread"])
def test_run_ends_the_work_of_a_requeued_attempt(kind: str, taskraft_master: Master, tmp_path: Path) -> None:
    task = taskraft_master.client.submit_sync(taskraft.call(kind, {}, queue="leftovers"))
    env = {**os.environ, "TASKRAFT_HTTP": taskraft_master.http, "PYTHONPATH": str(ROOT)}
    with (tmp_path / "out").open("w") as out:
        worker = subprocess.Popen([sys.executable, "-c", PROGRAM, kind], env=env, cwd=tmp_path, stdout=out)
    try:
        until((tmp_path / "begun").exists, "the work has begun")
        worker.terminate()
        assert worker.wait(30) == 7
    finally:
        worker.kill()
    events = list(dict.fromkeys((tmp_path / "out").read_text().split()))
    assert events == ["unwound"] * (kind == "looping_thread") + ["requeued", "spared", "atexit"]
    assert (task.record_sync().state, task.record_sync().failures) == ("READY", 0)


def test_embedded_worker_leaves_the_applications_programs_alone(taskraft_master: Master, monkeypatch: pytest.MonkeyPatch) -> None:
    @taskraft.task(queue="leftovers")
    def waits_for_the_application() -> None:
        until(lambda: False, "the shutdown interrupts it")

    monkeypatch.setattr(run, "STOP_GRACE", 0.1)
    worker = taskraft.Worker(waits_for_the_application, drain_timeout=0)
    worker.start()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as program:
        waits_for_the_application.submit_sync()
        until(lambda: any(attempt._activity for attempt in worker._running()), "the handler runs")
        worker.stop()
        assert program.poll() is None
