"""A collector's function gets Django's connections as a handler does."""

import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.db import connection, connections, transaction

import taskraft

used = []


def insert_items(names):
    used.append(connections["default"])
    with connection.cursor() as cursor:
        cursor.executemany("INSERT INTO items VALUES (%s)", [(name,) for name in names])


async def insert_items_async(names):
    await sync_to_async(insert_items)(names)


def leave_transaction_open(names):
    transaction.atomic().__enter__()
    insert_items(names)


collectors = {function.__name__: taskraft.Collector(function) for function in (insert_items, insert_items_async, leave_transaction_open)}


@taskraft.task(max_attempts=1)
async def collect_item(function: str, name: str) -> None:
    await collectors[function](name)


@pytest.mark.parametrize("function, persists", [("insert_items", True), ("insert_items_async", False)])
def test_connections_are_closed(taskraft_master, sql, function, persists) -> None:
    used.clear()
    collect_item.run_sync(function, "tea")
    assert [one.connection is not None for one in used] == [persists]  # CONN_MAX_AGE is None
    taskraft_master.client.stand_in.worker.stop()
    assert [one.connection for one in used] == [None]
    assert sql("SELECT name FROM items") == [("tea",)]


def test_an_open_transaction_does_not_reach_the_next_call(taskraft_master, sql) -> None:
    collect_item.run_sync("leave_transaction_open", "lost")
    collect_item.run_sync("insert_items", "tea")
    assert sql("SELECT name FROM items") == [("tea",)]


def test_a_call_outside_a_worker_stays_in_the_transaction_of_a_test(taskraft_inline, sql) -> None:
    with transaction.atomic():
        collect_item.run_sync("insert_items", "inline")
        async_to_sync(collect_item.function)("insert_items", "direct")
        collectors["insert_items"].add_sync("blocking")
        assert len(sql("SELECT name FROM items")) == 3
        transaction.set_rollback(True)
    assert sql("SELECT name FROM items") == []
