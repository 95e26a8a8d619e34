"""The SDK in a process that gevent has patched, as under gunicorn --worker-class gevent."""

import os
import subprocess
import sys

import taskraft

PATCH = """
from gevent import monkey

monkey.patch_all()
"""

SUBMIT = """
import gevent

calls = [gevent.spawn(double.run_sync, number) for number in range(50)]
print(sum(call.get() for call in calls))
"""

DEFINE = """
import taskraft

@taskraft.task(queue="gevent", kind="gevent.double")
def double(number: int) -> int:
    return 2 * number
"""


def output_of(program, master):
    env = os.environ | {"TASKRAFT_HTTP": master.http}
    run = subprocess.run([sys.executable, "-B", "-c", program], env=env, capture_output=True, text=True, timeout=120)
    assert run.returncode == 0, run.stderr
    return run.stdout


def test_a_worker_and_its_callers_run_on_greenlets(_taskraft_process):
    program = f"{PATCH}{DEFINE}worker = taskraft.Worker(double, slots=8)\nworker.start(){SUBMIT}worker.stop()"
    assert output_of(program, _taskraft_process) == "2450\n"


def test_the_sdk_is_imported_before_the_patch(taskraft_master):
    """That is the order under gunicorn --preload."""

    @taskraft.task(queue="gevent-preload", kind="gevent.preloaded")
    def double(number: int) -> int:
        return 2 * number

    worker = taskraft.Worker(double, client=taskraft_master.client)
    worker.start()
    try:
        definition = DEFINE.replace('"gevent"', '"gevent-preload"').replace("gevent.double", "gevent.preloaded")
        assert output_of(definition + PATCH + SUBMIT, taskraft_master) == "2450\n"
    finally:
        worker.stop()
