"""Steps and waits beside Django's and SQLAlchemy's connections and transactions."""

import contextlib
import os
from typing import Any

import pytest
import sqlalchemy
from asgiref.sync import sync_to_async
from django.db import connection, connections, transaction
from sqlalchemy import orm

import taskraft

LONG = 25  # waits, after which the masters advise keeping a handler
INSERT = "INSERT INTO items VALUES ('tea')"

define = taskraft.task(max_attempts=1)
engine = sqlalchemy.create_engine(f"sqlite:///{os.environ['STORE_DATABASE']}")
used: list[Any] = []
runs: list[str] = []


class Item(orm.declarative_base()):
    __tablename__ = "items"
    name: orm.Mapped[str] = orm.mapped_column(primary_key=True)


def execute(statement: str = "SELECT 1") -> None:
    used.append(connections["default"])
    with connection.cursor() as cursor:
        cursor.execute(statement)


@define
async def open_connections() -> int:
    return sum(one.connection is not None for one in used) + engine.pool.checkedout()


@define
def database_form(name: str) -> Any:
    runs.append(name)
    used.clear()
    return globals()[name]()


@define
async def queries_in_steps() -> None:
    await taskraft.step("plain", execute)
    await taskraft.StepPolicy(timeout=60).step("limited", execute)


def test_the_thread_of_a_step_keeps_no_connection(taskraft_master) -> None:
    used.clear()
    queries_in_steps.run_sync()
    assert [one.connection for one in used] == [None, None]


def nap() -> None:
    taskraft.sleep_sync("nap", 0)


@transaction.atomic
def wait_in_atomic() -> None:
    taskraft.step_sync("insert", execute, INSERT)
    nap()


def wait_after_atomic() -> None:
    with transaction.atomic():
        taskraft.step_sync("insert", execute, INSERT)
    nap()


def atomic_in_step() -> None:
    taskraft.step_sync("insert", transaction.atomic(execute), INSERT)
    nap()


def wait_in_begin() -> None:
    with engine.begin() as core:
        taskraft.step_sync("insert", lambda: core.exec_driver_sql(INSERT).rowcount)
        nap()


def wait_before_flush() -> None:
    with orm.Session(engine) as session:
        taskraft.step_sync("insert", lambda: session.add(Item(name="tea")))
        nap()
        session.commit()


def wait_after_begin() -> None:
    with orm.Session(engine) as session, session.begin():
        taskraft.step_sync("insert", lambda: session.add(Item(name="tea")))
    nap()


def commit_in_step() -> None:
    with orm.Session(engine) as session:
        session.get(Item, "tea")
        taskraft.step_sync("insert", lambda: session.add(Item(name="tea")) or session.commit())
        nap()


def autocommit() -> None:
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as core:
        taskraft.step_sync("insert", lambda: core.exec_driver_sql(INSERT).rowcount)
        nap()


def manual_transaction(commits: bool = False) -> None:
    transaction.set_autocommit(False)
    try:
        taskraft.step_sync("insert", lambda: execute(INSERT) or (transaction.commit() if commits else None))
    finally:
        transaction.rollback()
        transaction.set_autocommit(True)


def manual_commit_in_step() -> None:
    manual_transaction(commits=True)


def read_only() -> None:
    with transaction.atomic(), orm.Session(engine) as session, session.begin():
        taskraft.step_sync("read", lambda: execute() or session.get(Item, "tea"))
    atomic_in_step()


def rolled_back_savepoints() -> None:
    def try_django() -> None:
        with transaction.atomic():
            execute(INSERT)
            transaction.set_rollback(True)

    def try_sqlalchemy(core: Any) -> None:
        savepoint = core.begin_nested()
        core.exec_driver_sql(INSERT)
        savepoint.rollback()

    with transaction.atomic():
        taskraft.step_sync("django", try_django)
    with engine.begin() as core:
        taskraft.step_sync("sqlalchemy", try_sqlalchemy, core)
    atomic_in_step()


def caught() -> None:
    with transaction.atomic(), contextlib.suppress(Exception):
        taskraft.step_sync("insert", execute, "WITH new AS (SELECT 'tea') INSERT INTO items SELECT * FROM new")


WRONG = [wait_in_atomic, wait_after_atomic, wait_in_begin, wait_before_flush, wait_after_begin, manual_transaction, caught]
RIGHT = [atomic_in_step, commit_in_step, autocommit, manual_commit_in_step, read_only, rolled_back_savepoints]


def test_a_step_that_ends_inside_an_uncommitted_write_stops_the_task(sql, taskraft_master, monkeypatch) -> None:
    for form in WRONG:
        sql("DELETE FROM items")
        task = database_form.submit_sync(form.__name__)
        record = task.wait_sync(60)
        assert "step 'insert' has changed the database in a transaction that is still open" in record.error, form
        assert (list(record.steps), sql("SELECT * FROM items")) == ([], []), form
        monkeypatch.setitem(globals(), form.__name__, atomic_in_step)
        task.retry_sync()
        assert (task.wait_sync(60).state, sql("SELECT * FROM items")) == ("SUCCEEDED", [("tea",)]), form


def test_other_transactions_pass(sql, taskraft_master) -> None:
    for form in RIGHT:
        sql("DELETE FROM items")
        record = database_form.submit_sync(form.__name__).wait_sync(60)
        assert (record.error, sql("SELECT * FROM items")) == ("", [("tea",)]), form


def queries() -> int:
    return [execute() or open_connections.step_sync(str(i)) for i in range(LONG)][-1]


def queries_and_races() -> int:
    return [execute() or taskraft.wait_any_sync(open_connections.step(str(i)))[1] for i in range(LONG)][-1]


def holds_a_cursor() -> int:
    with connection.cursor() as cursor:
        for i in range(LONG):
            taskraft.sleep_sync(str(i), 0)
            cursor.execute("SELECT 1")
    return 0


def holds_a_session() -> int:
    with orm.Session(engine) as session:
        return [session.get(Item, "tea") or open_connections.step_sync(str(i)) for i in range(LONG)][-1]


@define
async def async_queries(name: str) -> int:
    runs.append(name)
    used.clear()
    return [await sync_to_async(execute)() or await open_connections.step(str(i)) for i in range(LONG)][-1]


@pytest.mark.parametrize("name", ["queries", "queries_and_races", "async", "holds_a_cursor", "holds_a_session"])
def test_a_suspended_handler_holds_no_connection(sql, taskraft_master, name: str) -> None:
    assert (async_queries if name == "async" else database_form).run_sync(name) == 0
    assert (runs.count(name) > LONG) == name.startswith("holds")
