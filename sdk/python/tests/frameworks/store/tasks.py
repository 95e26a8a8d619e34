import asyncio
import datetime
import importlib.util
import os
import threading
import time
import uuid
from decimal import Decimal

from asgiref.sync import sync_to_async
from django.apps import apps
from django.db import connection, transaction
from django.utils.translation import gettext_lazy

import taskraft
import taskraft.django


class OutOfStock(Exception):
    pass


class Item:
    class SoldOut(OutOfStock):
        """Nested, like the DoesNotExist of a model."""


def rows():
    with connection.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM items")
        return cursor.fetchone()[0]


@taskraft.task(max_attempts=1)
def count_rows() -> int:
    return rows()


@taskraft.task(max_attempts=1)
def fails_inline() -> None:
    raise OutOfStock("no tea")


@taskraft.task(max_attempts=1)
def leave_transaction_open() -> None:
    transaction.atomic().__enter__()
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO items VALUES ('left')")


@taskraft.task(max_attempts=1, process=True)
def count_rows_in_pool() -> tuple[int, list[str]]:
    return rows(), list(taskraft.client().settings.masters)


connections_of_threads = []


@taskraft.task(max_attempts=1)
def keep_connection() -> None:
    rows()
    connections_of_threads.append(transaction.get_connection())


connections_of_async_tasks = []


@taskraft.task(max_attempts=1)
async def count_rows_async() -> int:
    def count():
        connections_of_async_tasks.append((transaction.get_connection(), threading.current_thread()))
        return rows()

    return await sync_to_async(count)()


if importlib.util.find_spec("django.tasks"):
    from django.tasks import task

    @task
    def echo(*args, **kwargs):
        return [args, kwargs]

    @task
    async def count_async():
        return await sync_to_async(rows)()

    @task
    def stocktaking():
        taskraft.publish_sync("rows", taskraft.step_sync("count", rows))
        request = taskraft.next_request_sync("order", int)
        request.answer_sync(request.value + rows())
        taskraft.wait_signal_sync("close")

    @task
    @taskraft.django.options(max_attempts=1)
    def fail(how):
        raise {"own": OutOfStock("no tea"), "builtin": KeyError("tea"), "permanent": taskraft.Permanent("never")}.get(how, ValueError(how))

    @task
    @taskraft.django.options(max_attempts=1)
    def fail_nested():
        raise Item.SoldOut

    @task
    @taskraft.django.options(max_attempts=1)
    async def fail_async():
        raise OutOfStock("no tea")

    @task
    @taskraft.django.options(max_attempts=3, no_retry_on=OutOfStock, max_running=2, rate="100/s", burst=5)
    def reserve():
        raise OutOfStock("no tea")

    @task
    def fail_by_policy():
        raise OutOfStock("no tea")

    @task
    def invoice():
        return {"total": Decimal("7.50"), "due": datetime.date(2030, 1, 31), uuid.UUID(int=1): (b"paid", {gettext_lazy("tea")})}

    @task
    def unsendable():
        return object()

    @task(takes_context=True)
    @taskraft.django.options(max_attempts=3, backoff=(0.01, 0.01))
    def second_attempt(context):
        if context.attempt < 2:
            raise OutOfStock("not yet")
        return [context.task_result.id, context.task_result.task.priority, context.task_result.status, len(context.task_result.errors)]

    @task
    @taskraft.django.options(timeout=0.05, max_attempts=1)
    async def too_slow():
        await asyncio.Event().wait()

    @task
    @taskraft.django.options(process=True)
    def in_pool():
        return [os.getpid(), apps.ready, rows()]

    @task
    @taskraft.django.options(timeout=0.05, max_attempts=1)
    def returns_late():
        while not taskraft.attempt().stopping:
            time.sleep(0.01)

    @task
    def returns_when_cancelled():
        taskraft.client().task(taskraft.attempt().task).cancel_sync()
        returns_late.func()

    @task
    def returns_text(size):
        return "x" * size

    @task
    async def returns_text_async(size):
        return "x" * size

    @task
    @taskraft.django.options(process=True)
    def dies():
        os._exit(7)

    @task
    @taskraft.django.options(unique_key="once")
    def once():
        pass

    @task
    @taskraft.django.options(unique_key="debounced", on_existing="replace")
    def debounced():
        pass

    @task(backend="immediate")
    def declared_elsewhere():
        return os.getpid()
