"""The Python code of docs/recipes/sentry.md reports only dead tasks, to a Sentry server on loopback."""

import gzip
import http.server
import json
import threading

import pytest
from recipes import Project
from workers import until

import taskraft

TASKS = """
import os, time, sentry_sdk, taskraft

SHARED = LookupError("one object for several tasks")

def act(outcome):
    attempt = taskraft.attempt()
    sentry_sdk.add_breadcrumb(category="own", message=outcome)
    if outcome in ("recovers", "snoozes") and attempt.number > 1:
        return
    if outcome == "snoozes":
        raise taskraft.Snooze(0)
    if outcome == "permanent":
        raise taskraft.Permanent(outcome)
    if outcome == "shares":
        raise SHARED
    if outcome == "crashes":
        os._exit(7)
    while outcome in ("overruns", "cancelled"):
        attempt.progress(0.5)
        attempt.check()
        time.sleep(0.01)
    raise ValueError(outcome)

@taskraft.task(queue="jobs")
def on_thread(outcome: str): act(outcome)

@taskraft.task(queue="jobs", process=True)
def in_process(outcome: str): act(outcome)
"""


class Sentry(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        _, header, item, *_ = gzip.decompress(self.rfile.read(int(self.headers["content-length"]))).splitlines()
        if json.loads(header)["type"] == "event":
            self.server.events.append(json.loads(item))
        self.send_response(200)
        self.end_headers()


@pytest.fixture
def sentry():
    with http.server.HTTPServer(("127.0.0.1", 0), Sentry) as server:
        server.events = []
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def test_only_dead_tasks_are_events(sentry, _taskraft_process, tmp_path):
    project = Project("sentry", tmp_path, _taskraft_process)
    project.write("tasks.py", TASKS)
    project.env["SENTRY_DSN"] = f"http://key@127.0.0.1:{sentry.server_port}/1"

    def submit(kind, payload, max_attempts=2, **options):
        call = taskraft.call(kind, payload, queue="jobs", max_attempts=max_attempts, backoff=(0.001, 0.001), **options)
        return _taskraft_process.client.submit_sync(call).id

    want = {submit("on_thread", {"outcome": "overruns"}, timeout=0.2): ("on_thread", 2, "Stopped")}
    want[submit("on_thread", {"outcome": ["invalid"]})] = ("on_thread", 1, "Permanent")
    for kind in ("on_thread", "in_process"):
        submit(kind, {"outcome": "recovers"})
        submit(kind, {"outcome": "snoozes"}, max_attempts=1)
        want[submit(kind, {"outcome": "fails"})] = (kind, 2, "ValueError")
        want[submit(kind, {"outcome": "permanent"})] = (kind, 1, "Permanent")
    for _ in range(2):
        want[submit("on_thread", {"outcome": "shares"})] = ("on_thread", 2, "LookupError")
    want[submit("in_process", {"outcome": "crashes"}, max_attempts=1)] = ("in_process", 1, "ProcessDied")
    cancelled = _taskraft_process.client.task(submit("on_thread", {"outcome": "cancelled"}, max_attempts=1))
    with project.serve("python3 -m taskraft reporting tasks --slots 2 --exit-when-done", "worker.log") as worker:
        until(lambda: cancelled.record_sync().progress, "the handler runs", 60)
        cancelled.cancel_sync()
        assert worker.wait(60) == 0

    got = []
    for event in sentry.events:
        context, error = event["contexts"]["taskraft"], event["exception"]["values"][-1]
        got.append((context["task"], (event["tags"]["taskraft.kind"], context["attempt"], error["type"])))
        assert event["tags"]["taskraft.queue"] == "jobs"
        if error["type"] == "ValueError":
            assert [one["message"] for one in event["breadcrumbs"]["values"] if one["category"] == "own"] == ["fails"]
    assert sorted(got) == sorted(want.items())
