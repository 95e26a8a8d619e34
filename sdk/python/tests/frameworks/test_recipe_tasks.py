"""The Python code of the recipes for reminders, imports and outgoing webhooks does what their pages promise."""

import contextlib
import http.server
import sys
import threading
import types
from datetime import UTC, datetime, timedelta

import pytest
from recipes import Project
from standardwebhooks import Webhook

import taskraft
from taskraft._client.client import use
from taskraft._client.task import registry
from taskraft.testing import Master
from workers import until

DAY = timedelta(days=1)
SECRET = "whsec_c2VjcmV0LW9mLWEtY3VzdG9tZXI="


@pytest.fixture(scope="module")
def master():
    with Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        yield master
        use(before)


@pytest.fixture
def start(master, tmp_path, monkeypatch):
    """Returns a function that imports a recipe's module, with the reader's functions as myapp, and starts its worker."""
    with contextlib.ExitStack() as stack:

        def start(recipe, name, myapp):
            monkeypatch.setitem(sys.modules, "myapp", myapp)
            myapp.project = Project(recipe, tmp_path, master)
            module = myapp.project.load(name)
            (task,) = (value for value in vars(module).values() if isinstance(value, taskraft.Task))
            stack.callback(registry.pop, task.kind)
            worker = taskraft.Worker(task, slots=8, drain_timeout=0)
            worker.start()
            stack.callback(worker.stop)
            return module

        yield start


def record_of(task_id):
    return taskraft.client().task(task_id).record_sync()


def wait_for(task_id):
    return taskraft.client().task(task_id).wait_sync(timeout=30)


def wait_for_failures(task_id, count):
    until(lambda: record_of(task_id).failures == count, f"task {task_id} fails {count} times")
    return record_of(task_id)


class Calendar:
    """The application of reminders.md, with one appointment. A message is held back until `proceed` is set."""

    def __init__(self):
        self.starts_at = self.reminded_for = self.error = None
        self.sent = []
        self.sending, self.proceed = threading.Event(), threading.Event()
        self.proceed.set()

    def load_appointment(self, _):
        return self.starts_at and types.SimpleNamespace(starts_at=self.starts_at, reminded_for=self.reminded_for)

    def send_reminder(self, appointment):
        self.sending.set()
        assert self.proceed.wait(30)
        if self.error:
            raise self.error
        self.sent.append(appointment.starts_at)

    def mark_reminded(self, _, starts_at):
        self.reminded_for = starts_at

    def save(self, reminders, starts_at):
        """Saves the appointment, and returns the id of its newest task."""
        self.starts_at = starts_at
        reminders.schedule_reminder(7, starts_at)
        return next(taskraft.client().tasks_sync(queue="reminders")).id


def test_a_waiting_reminder_moves_and_is_sent_once(start):
    app, now = Calendar(), datetime.now(UTC)
    reminders = start("reminders", "reminders", app)
    first = app.save(reminders, now + 9 * DAY)
    assert app.save(reminders, now + 5 * DAY) == first
    assert record_of(first).eligible_time == now + 4 * DAY

    assert app.save(reminders, now + DAY / 2) == first
    wait_for(first)
    wait_for(app.save(reminders, now + DAY / 2))
    reminders.cancel_reminder(7)
    assert app.sent == [now + DAY / 2]

    second = app.save(reminders, now + 3 * DAY)
    assert second != first and record_of(second).eligible_time == now + 2 * DAY
    reminders.cancel_reminder(7)
    assert record_of(second).state == "CANCELLED"


def test_a_running_or_failed_reminder_is_followed_by_a_new_one(start):
    app, now = Calendar(), datetime.now(UTC)
    reminders = start("reminders", "reminders", app)
    app.proceed.clear()
    app.save(reminders, now + DAY / 2)
    assert app.sending.wait(30)
    second = app.save(reminders, now + DAY / 4)
    assert record_of(second).state == "SCHEDULED"
    app.proceed.set()
    wait_for(second)
    assert app.sent == [now + DAY / 2, now + DAY / 4]

    app.error = OSError("the provider is down")
    failed = app.save(reminders, now + DAY / 3)
    wait_for_failures(failed, 1)
    replacement = app.save(reminders, now + DAY / 5)
    assert record_of(failed).state == "CANCELLED"
    wait_for_failures(replacement, 1)
    reminders.cancel_reminder(7)
    assert record_of(replacement).state == "CANCELLED"


def test_a_running_reminder_is_only_asked_to_stop(start):
    app, now = Calendar(), datetime.now(UTC)
    reminders = start("reminders", "reminders", app)
    app.proceed.clear()
    running = app.save(reminders, now + DAY / 2)
    assert app.sending.wait(30)
    reminders.cancel_reminder(7)
    assert record_of(running).state in ("STOPPING", "CANCELLED")
    app.proceed.set()
    until(lambda: app.sent, "the message goes out")
    wait_for(running)


def test_a_reminder_that_missed_an_update_sends_nothing(start):
    app, now = Calendar(), datetime.now(UTC)
    reminders = start("reminders", "reminders", app)
    for app.starts_at in (None, now - DAY):
        reminders.remind.run_sync(7)
    app.starts_at = now + 3 * DAY
    early = reminders.remind.submit_sync(7)
    until(lambda: early.record_sync().scheduled_for == "snooze", "the reminder snoozes")
    assert abs(early.record_sync().eligible_time - (now + 2 * DAY)) < timedelta(minutes=1)
    assert app.sent == []


class Table:
    """The application of imports.md. Each batch after the first waits for `proceed`, and then raises the next of `errors`."""

    def __init__(self):
        self.batches, self.errors = [], []
        self.proceed = threading.Event()

    def read_rows(self, upload):
        if upload == "invalid":
            raise taskraft.Permanent("not a CSV file")
        return range(2000)

    def upsert_rows(self, rows):
        if rows[0] > 0:
            assert self.proceed.wait(30)
            if self.errors:
                raise self.errors.pop()
        self.batches.append(rows[0])


def test_an_import_shows_progress_and_starts_over_in_a_retry(start):
    app = Table()
    imports = start("imports", "imports", app)
    task_id = imports.start_import("a.csv")
    assert imports.start_import("a.csv") == task_id
    until(lambda: imports.import_status(task_id) == {"state": "RUNNING", "fraction": 0.25, "failures": 0}, "a quarter is done")
    assert record_of(task_id).spec.timeout == timedelta(hours=1)

    taskraft.client().pause_queue_sync("imports")
    app.errors.append(OSError("the database is down"))
    app.proceed.set()
    wait_for_failures(task_id, 1)
    assert imports.import_status(task_id)["fraction"] == 0
    taskraft.client().task(task_id).update_sync(delay=0)
    taskraft.client().resume_queue_sync("imports")
    assert taskraft.client().task(task_id).result_sync(timeout=30) == 2000
    assert app.batches == [0, 0, 500, 1000, 1500]

    invalid = wait_for(imports.start_import("invalid")).id
    assert imports.import_status(invalid) == {"state": "DEAD", "fraction": 0, "failures": 1}


@pytest.mark.parametrize("state", ["CANCELLED", "DEAD"])
def test_an_import_stops_after_a_cancellation_or_timeout(start, state):
    app = Table()
    upsert_rows = app.upsert_rows

    def until_stopped(rows):
        until(lambda: rows[0] == 0 or taskraft.attempt().stopping, "the handler is asked to stop")
        upsert_rows(rows)

    app.upsert_rows = until_stopped
    app.proceed.set()
    imports = start("imports", "imports", app)
    if state == "CANCELLED":
        task_id = imports.start_import("b.csv")
        until(lambda: imports.import_status(task_id)["fraction"], "the second batch begins")
        imports.cancel_import(task_id)
    else:
        task_id = imports.import_file.using(timeout=0.2, max_attempts=1).submit_sync("b.csv").id
    assert wait_for(task_id).state == state
    assert max(app.batches, default=0) <= 500


class Customers(http.server.ThreadingHTTPServer):
    """The endpoints of outgoing-webhooks.md. Each responds with its entry in `statuses`, and hangs without one."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Endpoint)
        self.statuses, self.received = {}, []
        self.closing = threading.Event()

    async def load_endpoint(self, name):
        if name != "deleted":
            return types.SimpleNamespace(url=f"http://127.0.0.1:{self.server_port}/{name}", secret=SECRET)


class Endpoint(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        name = self.path[1:]
        event = Webhook(SECRET).verify(self.rfile.read(int(self.headers["content-length"])), dict(self.headers))
        self.server.received.append((name, self.headers["webhook-id"], event))
        if name not in self.server.statuses:
            self.server.closing.wait()
            return
        self.send_response(self.server.statuses[name])
        self.send_header("location", "/ok")
        self.end_headers()


@pytest.fixture
def customers():
    with Customers() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.closing.set()
        server.shutdown()


def test_a_webhook_is_retried_and_replayed_with_one_id(customers, start):
    webhooks = start("outgoing-webhooks", "webhooks", customers)
    customers.statuses = {"ep7": 404, "ep8": 410, "moved": 307, "ok": 204}
    task_id = webhooks.send_webhook("ep7", "e1", '{"name": "Zoë"}')
    assert webhooks.send_webhook("ep7", "e1", '{"name": "Zoë"}') == task_id
    spec = wait_for_failures(task_id, 1).spec
    assert (spec.max_attempts, spec.backoff.base, spec.backoff.max) == (20, timedelta(minutes=1), timedelta(hours=6))
    assert spec.timeout == timedelta(seconds=15)
    customers.statuses["ep7"] = 410
    taskraft.client().task(task_id).update_sync(delay=0)
    assert wait_for(task_id).reason == "permanent"
    other = wait_for(webhooks.send_webhook("ep8", "e1", "{}")).id

    customers.statuses["ep7"] = 200
    customers.project.run(customers.project.commands[1])
    until(lambda: record_of(task_id).state == "SUCCEEDED", "the replay succeeds")
    assert [one[1:] for one in customers.received if one[0] == "ep7"] == [("msg_e1_ep7", {"name": "Zoë"})] * 3
    assert (record_of(other).state, record_of(other).generation) == ("DEAD", record_of(task_id).generation - 1)

    assert "HTTP 307" in wait_for_failures(webhooks.send_webhook("moved", "e1", "{}"), 1).ended[0].error
    assert wait_for(webhooks.send_webhook("deleted", "e1", "{}")).state == "SUCCEEDED"


def test_a_webhook_uses_the_proxy_and_keeps_its_secrets(customers, start, monkeypatch, caplog):
    internal = f"127.0.0.1:{customers.server_port}"

    async def load_endpoint(name):
        url = f"http://shop:s3cret@{internal}/ok?key=s3cret" if name == "valid" else f"http://shop:s3cret/x@{internal}/"
        return types.SimpleNamespace(url=url, secret=SECRET)

    monkeypatch.setenv("HTTPS_PROXY", f"http://{internal}")  # a request to a proxy has the whole URL as its path
    monkeypatch.setenv("NO_PROXY", "*")
    caplog.set_level("INFO")
    customers.load_endpoint = load_endpoint
    customers.statuses = {f"http://{internal}/ok?key=s3cret"[1:]: 403, "ok?key=s3cret": 200}
    webhooks = start("outgoing-webhooks", "webhooks", customers)
    deliver = webhooks.deliver.using(max_attempts=1)
    errors = [wait_for(deliver.submit_sync(name, "msg", "{}").id).error for name in ("valid", "invalid")]
    assert "HTTP 403" in errors[0] and "invalid URL" in errors[1]
    assert "s3cret" not in str(errors) + caplog.text


def test_a_hanging_endpoint_blocks_no_other(customers, start):
    webhooks = start("outgoing-webhooks", "webhooks", customers)
    customers.project.run(customers.project.commands[0])
    customers.statuses = {"ok": 204}
    for event in range(12):
        webhooks.send_webhook("slow", f"e{event}", "{}")
    until(lambda: len(customers.received) >= 4, "four requests hang")
    assert wait_for(webhooks.send_webhook("ok", "e2", "{}")).state == "SUCCEEDED"
    assert taskraft.client().queue_sync("webhooks").running == 4

    hanging = webhooks.deliver.using(timeout=0.2, max_attempts=1).submit_sync("slow", "msg", "{}").wait_sync(timeout=30)
    assert hanging.reason == "timed_out" and not hanging.ended[0].not_stopped
