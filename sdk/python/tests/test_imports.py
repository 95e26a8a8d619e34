"""A process that only submits tasks does not load the worker or the workflow engine."""

import os
import subprocess
import sys

from places import ROOT

PRODUCER = """
import sys, taskraft

@taskraft.task(queue="imports")
def send(to: str) -> None: ...

send.submit_sync("ada@example.org")
print(*sys.modules)
"""
UNUSED = {
    "http.server",
    "multiprocessing",
    "pydantic",
    "taskraft._handler",
    "taskraft._worker.collector",
    "taskraft._worker.link",
    "taskraft._workflow.state",
    "taskraft._workflow.step_runner",
    "tempfile",
    "websockets",
}


def output_of(program, **env):
    return subprocess.check_output([sys.executable, "-B", "-c", program], cwd=ROOT, env=os.environ | env, text=True).split()


def test_a_producer_loads_only_the_client(taskraft_master):
    loaded = set(output_of(PRODUCER, TASKRAFT_HTTP=taskraft_master.http))
    assert "taskraft._client.client" in loaded
    assert loaded & UNUSED == set()


def test_a_worker_loads_the_workflow_engine_before_its_first_handler():
    loaded = output_of("import sys; from taskraft import Worker; print(*sys.modules)")
    assert {"taskraft._handler.saga", "taskraft._workflow.step_runner"} <= set(loaded)
