"""The backends for django.tasks, and the worker command."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from datetime import datetime, timedelta

import pytest
from django.db import transaction
from django.tasks import default_task_backend, signals, task_backends
from django.tasks.exceptions import InvalidTask, InvalidTaskBackend, TaskResultDoesNotExist
from django.test import override_settings
from django.utils import timezone
from services import relay_of_store, running
from store import tasks
from transactions import like_a_test_case

import taskraft
import taskraft.django
import taskraft.testing
from taskraft._client.client import use
from workers import until

BACKEND = "taskraft.django.backend.TaskraftBackend"
TEST_BACKEND = "taskraft.django.testing.TestBackend"
WORKER = [sys.executable, "-m", "django", "taskraft_worker"]


def finished(result):
    until(lambda: result.refresh() or result.is_finished, "the task has finished", 60)
    return result


@pytest.fixture(params=["cluster", "test backend"])
def backend(request, sql):
    """Runs a test against a master, and against the backend that stands in for it."""
    if request.param == "cluster":
        request.getfixturevalue("taskraft_master")
        yield
    else:
        with override_settings(TASKS={"default": {"BACKEND": TEST_BACKEND, "QUEUES": [], "OPTIONS": {"INLINE": True}}}):
            yield


@pytest.fixture
def announced():
    seen = []

    def note(signal, task_result, **_):
        name = next(name for name, value in vars(signals).items() if value is signal)
        seen.append((name, task_result.id, task_result.status, sys.exc_info()[0]))

    for one in (signals.task_enqueued, signals.task_started, signals.task_finished):
        one.connect(note)
    yield seen  # the signals hold note weakly


def test_result(backend):
    result = tasks.echo.enqueue(1, (2,), three={"a": None})
    assert (result.status, result.args, result.attempts) == ("READY", [1, [2]], 0)
    assert finished(result).return_value == [[1, [2]], {"three": {"a": None}}]
    assert result.enqueued_at <= result.started_at == result.last_attempted_at <= result.finished_at
    assert (result.attempts, result.errors) == (1, []) and result.worker_ids[0]
    assert tasks.echo.get_result(result.id) == result


def test_result_that_django_rejects_is_converted(backend, warned):
    expected = {"total": "7.50", "due": "2030-01-31", "00000000-0000-0000-0000-000000000001": ["paid", ["tea"]]}
    assert [finished(tasks.invoice.enqueue()).return_value for _ in range(2)] == [expected] * 2
    assert len(warned("Django's own backends would reject")) == 1


def test_async_task_from_async_code(backend):
    result = asyncio.run(tasks.count_async.aenqueue())
    assert finished(result).return_value == 0
    assert asyncio.run(tasks.count_async.aget_result(result.id)) == result


def test_errors(backend):
    classes = {"own": tasks.OutOfStock, "builtin": KeyError, "permanent": taskraft.Permanent, "a\nException class: this.Error": ValueError}
    for how, cls in classes.items():
        result = finished(tasks.fail.enqueue(how))
        assert (result.status, [error.exception_class for error in result.errors]) == ("FAILED", [cls])
    text = finished(tasks.fail.enqueue("own")).errors[0].traceback
    assert text.startswith("Traceback (most recent call last):\n  File ") and text.endswith("\nOutOfStock: no tea\n")
    assert finished(tasks.unsendable.enqueue()).errors[0].exception_class is TypeError


def test_error_class_falls_back_to_its_nearest_base(backend, monkeypatch):
    result = finished(tasks.fail_nested.enqueue())
    (error,) = result.errors
    assert error.exception_class is tasks.OutOfStock and "Exception class" not in error.traceback

    result = finished(tasks.fail.enqueue("permanent"))
    base = taskraft.Permanent.__base__
    monkeypatch.delattr("taskraft.errors.Permanent")  # as if only the worker had the class
    (error,) = finished(result).errors
    assert error.exception_class is base and "Exception class" not in error.traceback


def test_retry_with_context(backend, announced):
    result = finished(tasks.second_attempt.using(priority=7).enqueue())
    assert result.return_value == [result.id, 7, "RUNNING", 1]
    assert (result.attempts, [error.exception_class for error in result.errors]) == (2, [tasks.OutOfStock])
    assert sorted(name for name, *_ in announced) == ["task_enqueued", "task_finished", "task_started", "task_started"]


def test_retry_policy_of_the_queue_applies(taskraft_master, announced):
    taskraft_master.client.update_queue_sync("default", max_attempts=5, backoff=(0.01, 0.01))
    result = finished(tasks.fail_by_policy.enqueue())
    assert (result.status, result.attempts) == ("FAILED", 5)
    assert [name for name, *_ in announced].count("task_finished") == 1


def test_failure_signal_has_the_exception(backend, announced):
    ids = [finished(tasks.fail.enqueue("own")).id, finished(tasks.fail_async.enqueue()).id]
    assert [rest for name, *rest in announced if name == "task_finished"] == [[id, "FAILED", tasks.OutOfStock] for id in ids]


def test_failures_after_the_handler_are_announced(taskraft_master, announced):
    results = [task.enqueue() for task in (tasks.returns_late, tasks.returns_when_cancelled, tasks.dies)]
    results += [task.enqueue(16 << 20) for task in (tasks.returns_text, tasks.returns_text_async)]
    assert {finished(result).status for result in results} == {"FAILED"}
    ends = sorted((id, status) for name, id, status, _ in announced if name == "task_finished")
    assert ends == sorted((result.id, "FAILED") for result in results)


def test_options_reach_the_cluster(taskraft_master):
    later = timezone.now().replace(microsecond=0) + timedelta(hours=1)
    task = tasks.echo.using(queue_name="mail", priority=-3, run_after=later)
    result = task.enqueue()
    record = taskraft.client().task(result.id).record_sync()
    assert (record.spec.kind, record.spec.queue, record.spec.priority, record.eligible_time) == ("store.tasks.echo", "mail", -3, later)
    assert default_task_backend.get_result(result.id) == result and result.task == task

    taskraft.client().task(result.id).cancel_sync()
    assert finished(result).errors[0].exception_class is taskraft.TaskCancelled
    assert finished(tasks.too_slow.enqueue()).errors[-1].exception_class is TimeoutError


def test_an_error_that_is_not_retried_finishes_the_task(backend, announced):
    result = finished(tasks.reserve.enqueue())
    assert (result.status, result.attempts, result.errors[0].exception_class) == ("FAILED", 1, tasks.OutOfStock)
    assert ("task_finished", result.id, "FAILED", tasks.OutOfStock) in announced


def test_the_worker_announces_a_limit(taskraft_master):
    until(lambda: list(taskraft.client().workers_sync()), "the worker has a session")
    ((limit,),) = [worker.limits for worker in taskraft.client().workers_sync()]
    assert (limit.kind, limit.max_running, limit.rate.tokens, limit.rate.burst) == ("store.tasks.reserve", 2, 100, 5)


def test_naive_times_without_use_tz(taskraft_master):
    with override_settings(USE_TZ=False, TIME_ZONE="Asia/Tokyo"):
        result = tasks.echo.using(run_after=datetime.now() + timedelta(hours=1)).enqueue()
        assert default_task_backend.get_result(result.id) == result
    record = taskraft.client().task(result.id).record_sync()
    assert timedelta(minutes=50) < record.eligible_time - record.submit_time <= timedelta(hours=1)


def test_ids_that_name_no_django_task(taskraft_master):
    other = taskraft.client().submit_sync(taskraft.call("os.getcwd", {"args": []}))
    for id in (str(other.id), "999", "0", "", "../1", "1\n", "9" * 30, "a" * 32):
        with pytest.raises(TaskResultDoesNotExist):
            default_task_backend.get_result(id)


def test_result_that_was_archived_without_its_payload(taskraft_master):
    client = taskraft.client()
    client.update_queue_sync("default", retain_count=0, archive="all", archive_payloads=False)
    result = tasks.echo.using(run_after=timezone.now() + timedelta(hours=1)).enqueue("Ada")
    client.task(result.id).cancel_sync()
    with pytest.raises(TaskResultDoesNotExist, match="neither arguments nor return values"):
        result.refresh()


def test_payload_from_another_language(taskraft_master):
    submit = taskraft.client().submit_sync
    assert submit(taskraft.call("store.tasks.echo", {"args": [1]})).result_sync(60) == [[1], {}]
    with pytest.raises(taskraft.TaskDead, match='want an object with "args"'):
        submit(taskraft.call("store.tasks.echo", {"to": "Ada"})).result_sync(60)


def test_enqueue_waits_for_the_commit_by_default(sql, taskraft_master):
    task = tasks.echo
    with transaction.atomic():
        with transaction.atomic():
            dropped = task.enqueue("dropped")
            transaction.set_rollback(True)
        kept = task.enqueue("kept")
        assert not list(taskraft.client().tasks_sync())
    assert finished(kept).return_value == [["kept"], {}]
    with pytest.raises(TaskResultDoesNotExist):
        dropped.refresh()


@pytest.mark.parametrize("task", [tasks.once, tasks.debounced], ids=["keep", "replace"])
def test_on_commit_returns_the_existing_task(task, master):
    task = task.using(backend="on_commit", run_after=timezone.now() + timedelta(hours=1))
    first, second = task.enqueue(), task.enqueue()
    with transaction.atomic():
        third = task.enqueue()
    for result in (first, second, third):
        result.refresh()
        assert result.id == first.id


def test_on_commit_outside_a_transaction_has_the_id_of_the_task(master):
    result = tasks.echo.using(backend="on_commit").enqueue()
    assert [str(record.id) for record in master.client.tasks_sync()] == [result.id]


@pytest.mark.parametrize("path", [BACKEND, TEST_BACKEND])
def test_cancel_by_the_id_of_a_result(path, master):
    with override_settings(TASKS={"default": {"BACKEND": path, "OPTIONS": {"SUBMIT": "on_commit"}}}):
        with transaction.atomic():
            deferred = tasks.echo.enqueue()
        for result in (deferred, tasks.echo.enqueue()):
            assert default_task_backend.get_task(result.id).cancel_sync()
            assert finished(result).errors[0].exception_class is taskraft.TaskCancelled


def test_duplicate_has_the_random_id_of_the_first_result(master):
    task = tasks.once.using(backend="on_commit")
    with transaction.atomic():
        first = task.enqueue()
    assert task.enqueue().id == first.id


def test_outbox_row_that_mentions_a_result_is_not_that_result(sql, master):
    outbox = task_backends["outbox"]
    result = tasks.echo.using(backend="outbox").enqueue()
    with pytest.raises(TaskResultDoesNotExist, match="still in the outbox"):
        outbox.get_task(result.id)
    sql("DELETE FROM taskraft_outbox")
    taskraft.django.submit_to_outbox(taskraft.call("store.tasks.echo", {"args": []}, queue="default", labels={"parent": result.id}))
    with pytest.raises(TaskResultDoesNotExist):
        outbox.get_result(result.id)


def test_rejected_task_does_not_lose_the_others(master, caplog, checked_at_commit):
    task = tasks.echo.using(backend="on_commit")
    too_late = task.using(run_after=timezone.now() + timedelta(days=40_000))
    with pytest.raises(taskraft.Refused, match="run_at"), transaction.atomic():
        too_late.enqueue()
        kept = task.enqueue()
    kept.refresh()
    assert "run_at" in caplog.text and len(list(master.client.tasks_sync())) == 1
    assert any(r.name == "taskraft" and "store.tasks.echo" in r.getMessage() for r in caplog.records)
    with pytest.raises(taskraft.Refused, match="run_at"):
        too_late.enqueue()


@pytest.mark.parametrize("size", [100_000, 2_000_000])
def test_large_values(size):
    with taskraft.testing.Master(flags=["--raft-timing", "lan", "--max-payload", "200KiB", "--max-result", "200KiB"]) as master:
        before, worker = use(master.client), taskraft.Worker()
        worker.start()
        try:
            with transaction.atomic():
                result = tasks.echo.using(backend="on_commit").enqueue("x" * size)
            assert finished(result).status == "SUCCESSFUL" and len(list(master.client.tasks_sync())) == 1
            assert "x" * size in str(result.return_value)
        finally:
            worker.stop()
            use(before)


def test_test_modes_limit_payloads(taskraft_recorder):
    with pytest.raises(taskraft.Refused, match="at most 16777216"):
        tasks.echo.enqueue("x" * (16 << 20))
    with transaction.atomic(), pytest.raises(taskraft.Refused, match="at most 16777216"):
        tasks.echo.using(backend="on_commit").enqueue("x" * (16 << 20))
    assert tasks.echo.enqueue("x" * 100_000).status == "READY"


def test_outbox(sql, taskraft_master, tmp_path, monkeypatch):
    monkeypatch.setattr("taskraft._client.outbox.check_spec", lambda *_: None)  # so that the masters reject a task
    with transaction.atomic():
        result = tasks.second_attempt.using(backend="outbox").enqueue()
    too_late = tasks.echo.using(backend="outbox", run_after=timezone.now() + timedelta(days=40_000)).enqueue()
    assert task_backends["outbox"].get_result(result.id) == result
    with relay_of_store(taskraft_master, tmp_path):
        assert finished(result).return_value[0] == result.id
        assert "run_at" in finished(too_late).errors[0].traceback


def test_test_backend_runs_on_demand_in_the_transaction(sql):
    with override_settings(TASKS={"default": {"BACKEND": TEST_BACKEND}}), like_a_test_case():
        sql("INSERT INTO items VALUES ('tea')")
        result = tasks.count_async.enqueue()
        assert default_task_backend.results == [result]
        default_task_backend.drain()
        assert default_task_backend.results[0].return_value == 1
        default_task_backend.clear()
        assert default_task_backend.results == []


def test_mistakes():
    wrong = {"no key": {"RETRIES": 1}, "want immediately": {"SUBMIT": "later"}, "run_after": {"TASK_OPTIONS": {"delay": 1}}}
    for why, options in wrong.items():
        with override_settings(TASKS={"default": {"BACKEND": BACKEND, "OPTIONS": options}}), pytest.raises(InvalidTaskBackend, match=why):
            task_backends["default"]
    with override_settings(TASKS={"default": {"BACKEND": BACKEND, "QUEUES": ["High"]}}, INSTALLED_APPS=[]):
        assert [message.id for message in default_task_backend.check()] == ["taskraft.E001", "taskraft.E002"]
        with pytest.raises(InvalidTask, match="a-z 0-9"):
            tasks.echo.using(queue_name="High")
    with pytest.raises(TypeError, match="below @task"):
        taskraft.django.options(timeout=1)(tasks.echo)


@pytest.fixture
def master(_taskraft_process):
    """A master without a worker."""
    before = use(_taskraft_process.client)
    yield _taskraft_process
    use(before)


def test_worker_command_discovers_tasks_and_queues(sql, master, tmp_path):
    results = [tasks.echo.using(queue_name="mail").enqueue(), tasks.in_pool.enqueue()]
    results += [tasks.declared_elsewhere.using(backend="default").enqueue(), tasks.fail.enqueue("own")]
    native = tasks.count_rows.submit_sync()
    env = {"TASKRAFT_HTTP": master.http, "SENTRY_EVENTS": str(tmp_path / "events")}
    with running([*WORKER, "sentry_mock", "--exit-when-done"], tmp_path / "log", env) as worker:
        assert worker.wait(120) == 0
    pid, *set_up = finished(results[1]).return_value
    assert (set_up, native.result_sync()) == ([True, 0], 0) and pid != worker.pid
    assert (finished(results[0]).status, finished(results[2]).return_value) == ("SUCCESSFUL", worker.pid)
    (event,) = map(json.loads, (tmp_path / "events").read_text().splitlines())
    assert event["exception"]["values"][-1]["type"] == "OutOfStock"


def test_worker_command_reports_a_bad_setting():
    done = subprocess.run(WORKER, env={**os.environ, "TASKRAFT_HTTP": "nowhere"}, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (1, "CommandError: master 'nowhere': the port is missing\n")


def test_worker_command_reloads(master, tmp_path):
    module, log = tmp_path / "edited.py", tmp_path / "log"

    def version():
        return taskraft.client().submit_sync(taskraft.call("version")).result_sync(60)

    def edit(text, done):
        module.write_text(text)
        # The reloader notices only the changes after its first look at a file.
        until(lambda: done() or module.touch(), "the worker has reloaded", 90)

    source = "import taskraft\n@taskraft.task\ndef version(): return {}"
    module.write_text(source.format(1))
    with running([*WORKER, "edited", "--reload"], log, {"TASKRAFT_HTTP": master.http}, tmp_path) as worker:
        assert version() == 1
        edit(source.format("("), lambda: "SyntaxError" in log.read_text())
        edit(source.format(2), lambda: log.read_text().count("takes tasks of") > 1)
        assert version() == 2
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(60) == 0


def test_values_requests_and_replay_tests(backend):
    result = tasks.stocktaking.enqueue()
    client = getattr(task_backends["default"], "client", None) or taskraft.client()
    task = client.task(result.id)
    rows = task.value_sync("rows", int, timeout=30)
    assert task.ask_sync("order", 2, int, timeout=30) == rows + 2
    report = taskraft.testing.replay_sync(tasks.stocktaking, task.record_sync())
    assert (report.outcome, report.would_run, report.would_publish, report.unused) == ("pending", [], [], [])
