"""taskraft.django without django.tasks: connections, transactions and settings."""

import asyncio
import datetime
import re
import sqlite3
import subprocess
import sys
import time
import types
from decimal import Decimal
from typing import Any

import pytest
from asgiref.sync import async_to_sync
from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, transaction
from django.http import QueryDict
from django.test import override_settings
from django.utils.translation import gettext_lazy
from services import RELAY, relay_of_store, running
from store import tasks

import taskraft
from taskraft._client.client import use
from taskraft._periodic import declared, not_applied
from taskraft.django import outbox, submit_on_commit, submit_to_outbox
from trips import as_argument
from workers import until

LOSES_ITS_CONNECTION = """
import taskraft
from django.db import connection, models

class Item(models.Model):  # needs django.setup()
    class Meta:
        app_label = "items"

@taskraft.task
def query() -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")
    connection.connection.close()
"""


def test_plain_worker_sets_django_up_and_replaces_connections(tmp_path, taskraft_master):
    """The project does not even install taskraft.django."""
    (tmp_path / "plain.py").write_text('DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}')
    (tmp_path / "loses.py").write_text(LOSES_ITS_CONNECTION)
    env = {"DJANGO_SETTINGS_MODULE": "plain", "TASKRAFT_HTTP": taskraft_master.http}
    with running([sys.executable, "-m", "taskraft", "loses", "--slots", "1"], tmp_path / "log", env, tmp_path):
        for _ in range(4):
            taskraft.client().submit_sync(taskraft.call("query", max_attempts=1)).result_sync(60)


def test_open_transaction_does_not_reach_later_tasks(sql, taskraft_master):
    tasks.leave_transaction_open.run_sync()
    assert [tasks.count_rows.run_sync() for _ in range(10)] == [0] * 10


def test_pool_process_uses_the_database_and_master_of_the_test(sql, taskraft_master, tmp_path, monkeypatch):
    other = sqlite3.connect(tmp_path / "test_db")
    other.executescript("CREATE TABLE items (name); INSERT INTO items VALUES ('tea')")
    other.close()
    monkeypatch.setitem(connection.settings_dict, "NAME", str(tmp_path / "test_db"))  # as the test runner does
    assert tasks.count_rows_in_pool.run_sync() == (1, [taskraft_master.http])


def test_pool_process_cannot_share_a_database_in_memory(sql, taskraft_master, monkeypatch):
    monkeypatch.setitem(connection.settings_dict, "NAME", "file:memorydb_default?mode=memory&cache=shared")
    with pytest.raises(taskraft.TaskDead, match="cannot use database 'default': it is an in-memory"):
        tasks.count_rows_in_pool.run_sync()


def test_stopped_worker_leaves_no_connection(sql, _taskraft_process):
    worker = taskraft.Worker(tasks.keep_connection, client=_taskraft_process.client)
    worker.start()
    try:
        _taskraft_process.client.submit_sync(tasks.keep_connection.call()).result_sync(60)
        kept = tasks.connections_of_threads.pop()
        assert kept.connection is not None
    finally:
        worker.stop()
    assert kept.connection is None


def test_async_task_closes_the_connection_of_its_own_thread(sql, taskraft_master):
    tasks.connections_of_async_tasks.clear()
    assert [tasks.count_rows_async.run_sync() for _ in range(3)] == [0] * 3
    assert len({thread for _, thread in tasks.connections_of_async_tasks}) == 3
    assert all(connection.connection is None for connection, _ in tasks.connections_of_async_tasks)


def test_inline_tasks_share_the_transaction_of_the_test(sql, taskraft_inline):
    async def view():
        return await asyncio.gather(tasks.count_rows.run(), tasks.count_rows_async.run())

    with transaction.atomic():
        sql("INSERT INTO items VALUES ('tea')")
        assert [tasks.count_rows.run_sync(), tasks.count_rows_async.run_sync(), *async_to_sync(view)()] == [1] * 4
        transaction.set_rollback(True)
    assert tasks.count_rows.run_sync() == 0


@pytest.mark.parametrize("submit", [submit_on_commit, submit_to_outbox])
def test_test_modes_record_a_task_at_the_commit(submit, sql, taskraft_recorder):
    with transaction.atomic():
        submit(taskraft.call("kept"))
        with transaction.atomic():
            submit(taskraft.call("dropped"))
            transaction.set_rollback(True)
        with pytest.raises(TypeError, match="want a call"):
            submit(tasks.count_rows)
        assert not taskraft_recorder.submitted
    assert [task.kind for task in taskraft_recorder.submitted] == ["kept"]


def test_outbox_needs_no_client_and_rejects_what_no_master_takes(sql, monkeypatch):
    monkeypatch.setenv("TASKRAFT_HTTP", "nowhere")
    before = use(None)
    try:
        submit_to_outbox(taskraft.call("fits", "x" * 5_000_000))
        with pytest.raises(taskraft.Refused, match="at most 16777216"):
            submit_to_outbox(taskraft.call("too_large", "x" * (16 << 20)))
    finally:
        use(before)
    assert sql("SELECT count(*) FROM taskraft_outbox") == [(1,)]


def test_outbox_row_becomes_the_same_task(sql, taskraft_master, tmp_path):
    options = {"queue": "unserved", "labels": {"a": "100%"}, "backoff": (2, 4), "timeout": 7, "unique_key": "k", "unique_until": "start"}
    call = taskraft.call("charge", {"amount": Decimal("19.90"), "text": "é'"}, on_dead=[taskraft.call("tell")], **options)
    for commits in (False, True):
        with transaction.atomic():
            submit_to_outbox(call)
            transaction.set_rollback(not commits)
    with pytest.raises(ValueError, match="after_items"):
        submit_to_outbox(taskraft.call("charge", after_items=[0]))
    assert sql("SELECT count(*) FROM taskraft_outbox") == [(1,)]

    client = taskraft.client()
    with relay_of_store(taskraft_master, tmp_path):
        until(lambda: list(client.tasks_sync()), "the relay has submitted the task")
    relayed = client.task(1).record_sync()["spec"]
    client.task(1).cancel_sync()
    assert relayed.pop("request_id").startswith("outbox-")
    assert relayed == client.submit_sync(call).record_sync()["spec"]


def test_outbox_row_keeps_its_own_request_id(sql, taskraft_master, tmp_path):
    for name, amount in [("order-1", 1), ("order-1", 1), ("order-1", 2), ("order-2", 2)]:
        submit_to_outbox(taskraft.call("charge", amount, queue="unserved", request_id=name))

    client = taskraft.client()
    with relay_of_store(taskraft_master, tmp_path):
        until(lambda: len(list(client.tasks_sync())) == 2, "the relay has submitted the tasks")
        until(lambda: sql("SELECT refused FROM taskraft_outbox WHERE refused IS NOT NULL"), "the conflict is recorded")
    assert [client.by_request_id_sync(name).id for name in ("order-1", "order-2")] == [1, 2]
    assert sql("SELECT count(*) FROM taskraft_outbox WHERE refused IS NOT NULL") == [(1,)]


@pytest.mark.parametrize(("vendor", "dialect"), [("postgresql", "postgres"), ("mysql", "mysql"), ("sqlite", "sqlite")])
def test_migration_creates_the_table_of_the_relay(vendor, dialect):
    relays = subprocess.run([RELAY, "schema", dialect], check=True, capture_output=True, text=True).stdout
    assert outbox.schema(vendor).split() == re.sub("--.*|;", "", relays).split()


def test_setting(tmp_path):
    ready = apps.get_app_config("taskraft").ready
    before = use(None)
    try:
        with override_settings(TASKRAFT={"MASTERS": "127.0.0.1:7402, 127.0.0.1:7412", "TOKEN": None}):
            ready()
        assert list(taskraft.client().settings.masters) == ["127.0.0.1:7402", "127.0.0.1:7412"]
        with override_settings(TASKRAFT={"INLINE": True}):
            ready()
        assert tasks.fails_inline.submit_sync().record_sync().state == "DEAD"  # which the submit does not raise
        with pytest.raises(taskraft.TaskraftError, match="turn off INLINE"):
            taskraft.Worker(tasks.fails_inline).run()
        use(None)
        with override_settings(TASKRAFT={"INLINE": "False"}), pytest.raises(ImproperlyConfigured, match="want True or False"):
            ready()
        with override_settings(TASKRAFT={"INLINE": False}):
            ready()
        assert use(None) is None  # the environment decides
        for setting, why in (({"HOST": "a"}, "no key 'HOST': want MASTERS"), ({"MASTERS": ["a"]}, "TASKRAFT: .*port is missing")):
            with override_settings(TASKRAFT=setting), pytest.raises(ImproperlyConfigured, match=why):
                ready()
    finally:
        use(before)


@pytest.mark.parametrize("annotation", [dict, dict[str, str], dict[str, str] | None])
def test_form_data_loses_no_value(annotation):
    assert as_argument(annotation, QueryDict("tag=a")) == {"tag": "a"}
    with pytest.raises(taskraft.EncodeError, match="key 'tag': only one of its values"):
        as_argument(annotation, QueryDict("tag=a&tag=b"))


def test_timeout_reaches_the_commit(_taskraft_process):
    before = use(_taskraft_process.client)
    _taskraft_process.stop()
    try:
        with pytest.raises(taskraft.CallTimeout), transaction.atomic(), taskraft.timeout(0.1):
            submit_on_commit(taskraft.call("welcome"), robust=False)
    finally:
        use(before)


def test_timeout_counts_from_the_commit(taskraft_master, monkeypatch):
    monotonic = time.monotonic
    with transaction.atomic():
        with monkeypatch.context() as patch:
            patch.setattr(taskraft._core.timeouts, "time", types.SimpleNamespace(monotonic=lambda: monotonic() - 3600))
            with taskraft.timeout(60):  # an hour before the commit
                submit_on_commit(taskraft.call("welcome"), robust=False)
        assert not list(taskraft_master.client.tasks_sync())
    assert len(list(taskraft_master.client.tasks_sync())) == 1


@pytest.mark.parametrize("annotation", [str, str | None, Any])
def test_lazy_translation_arrives_as_text(annotation):
    arrived = as_argument(annotation, gettext_lazy("Welcome aboard"))
    assert (type(arrived), arrived) == (str, "Welcome aboard")


def test_lazy_translation_is_an_option(taskraft_master):
    text = gettext_lazy("welcome")
    task = taskraft_master.client.submit_sync(taskraft.call("unserved", unique_key=text, labels={text: text}))
    assert taskraft_master.client.find_sync(text).spec.labels == {"welcome": "welcome"}
    task.cancel_sync(text)
    assert task.record_sync().reason == "welcome"


@pytest.mark.parametrize(
    ("cron", "options", "zone"),
    [
        ("0 9 * * *", {}, "America/New_York"),
        ("0 9 * * *", {"time_zone": datetime.UTC}, "UTC"),
        ("@every 1h", {}, "UTC"),
        ("CRON_TZ=Asia/Tokyo 0 9 * * *", {}, "Asia/Tokyo"),
    ],
)
def test_periodic_follows_the_time_zone_setting(cron, options, zone, taskraft_master):
    with not_applied(), override_settings(TIME_ZONE="America/New_York"):
        taskraft.periodic(cron, name="report", **options)(tasks.count_rows)
        taskraft.apply_schedules_sync()
        declared.clear()
    assert taskraft_master.client.get_schedule_sync("report").spec.time_zone == zone
