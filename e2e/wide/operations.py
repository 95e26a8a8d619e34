"""The operations of the Python SDK, and their floors. script.go describes the protocol on stdin and stdout."""

import contextlib
import dataclasses
import functools
import http.client
import itertools
import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import taskraft
import taskraft.sealed

type Json = dict[str, Any]
type Operation = Callable[[str], None]  # takes the trial's queue

DIRECTORY = Path(os.environ["WIDE_DIR"])
ORDERS: list[Json] = json.loads((DIRECTORY / "orders.json").read_bytes())
EMAILS: list[str] = [order["email"] for order in ORDERS]
NOTES = "".join(order["note"] + "\n" for order in ORDERS)
TASKS_PER_CALL = 1000
SLOTS = 64
POLL_SECONDS = 0.02

client = taskraft.client()
connection = http.client.HTTPConnection(os.environ["TASKRAFT_HTTP"])


@dataclasses.dataclass
class Line:
    sku: str
    count: int
    price: float


@dataclasses.dataclass
class Order:
    id: int
    email: str
    paid: bool
    note: str
    lines: list[Line]


@taskraft.task
async def ship(order: Json, /) -> str:
    return str(order["email"])


@taskraft.task
async def ship_typed(order: Order, /) -> str:
    return order.email


@taskraft.task(keys=taskraft.sealed.keys(f"{DIRECTORY}/keys.json"))
async def ship_encrypted(order: Json, /) -> str:
    return str(order["email"])


def report_orders() -> list[str]:
    attempt = taskraft.attempt()
    for order in ORDERS:
        attempt.progress(order["id"] / len(ORDERS), order["email"])
        attempt.write(order["note"] + "\n")
    return EMAILS


@taskraft.task
async def report_on_loop() -> list[str]:
    return report_orders()


@taskraft.task
def report_in_thread() -> list[str]:
    return report_orders()


@taskraft.task(process=True)
def report_in_process() -> list[str]:
    return report_orders()


@taskraft.task
def report_to_file() -> list[str]:
    with open(DIRECTORY / "notes", "wb", buffering=0) as file:
        for order in ORDERS:
            file.write(f"{order['note']}\n".encode())
    return EMAILS


@taskraft.task
async def steps() -> list[str]:
    async def email_of(order: Json) -> str:
        return str(order["email"])

    return [await taskraft.step(str(order["id"]), email_of, order) for order in ORDERS]


@taskraft.task
async def children() -> list[str]:
    return await taskraft.fan_out("ship", map(ship.using(queue=taskraft.attempt().queue).call, ORDERS))


@taskraft.task
async def signals() -> list[str]:
    return [await taskraft.wait_signal("email", str) for _ in ORDERS]


@contextlib.contextmanager
def timed() -> Iterator[None]:
    input("start\n")
    yield
    input("stop\n")


def expect(subject: str, got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"wrong {subject}: got {got!r:.200}, want {want!r:.200}")


@contextlib.contextmanager
def working(queue: str, *tasks: taskraft.Task[..., Any]) -> Iterator[None]:
    worker = taskraft.Worker(ship, *tasks, queues={queue: 1}, slots=SLOTS)
    worker.start()
    try:
        yield
    finally:
        worker.stop()


def request(path: str, body: Json | None = None) -> Any:
    data = json.dumps(body).encode() if body else None
    connection.request("POST" if body else "GET", path, data, {"Content-Type": "application/json"})
    return json.load(connection.getresponse())


def bare_task(queue: str, payload: Json) -> Json:
    return {"queue": queue, "kind": "ship", "payload": payload}


def fill_queue(queue: str, task: taskraft.Task[..., str] = ship, orders: list[Any] = ORDERS) -> list[taskraft.Submitted[str]]:
    calls = map(task.using(queue=queue).call, orders)
    return [sent for group in itertools.batched(calls, TASKS_PER_CALL, strict=False) for sent in client.submit_many_sync(group)]


def submitting(submit: Callable[[str], object], count: int = len(ORDERS)) -> Operation:
    def operation(queue: str) -> None:
        with timed():
            submit(queue)
        expect("number of waiting tasks", client.queue_sync(queue).ready, count)

    return operation


def bare_submit_many(queue: str) -> None:
    for group in itertools.batched(ORDERS, TASKS_PER_CALL, strict=False):
        request("/v1/tasks:batch", {"tasks": [bare_task(queue, order) for order in group]})


def bare_submit_large(queue: str) -> None:
    blob = request(f"/v1/blobs?queue={queue}", {queue: ORDERS})["blob"]
    request("/v1/tasks", {"queue": queue, "payload_blob": blob})


def submit_batch(queue: str) -> None:
    client.batch_sync(list(map(ship.using(queue=queue).call, ORDERS)))
    while client.queue_sync(queue).scheduled:  # the master releases the tasks of a large batch in parts
        time.sleep(POLL_SECONDS)


def submit_typed(queue: str) -> None:
    orders = [dataclasses.replace(Order(**order), lines=[Line(**line) for line in order["lines"]]) for order in ORDERS]
    submitting(lambda _: fill_queue(queue, ship_typed, orders))(queue)


def bare_list(queue: str, _: object) -> list[int]:
    ids: list[int] = []
    token = ""
    while True:
        page = request(f"/v1/tasks?filter=queue%3D{queue}&page_size={TASKS_PER_CALL}&page_token={token}")
        ids += [int(task["id"]) for task in page["tasks"]]
        if not (token := page.get("next_page_token")):
            return ids


def reading(read: Callable[[str, list[taskraft.Submitted[str]]], list[int]]) -> Operation:
    def operation(queue: str) -> None:
        tasks = fill_queue(queue)
        with timed():
            ids = read(queue, tasks)
        expect("ids", sorted(ids), [task.id for task in tasks])

    return operation


def work(queue: str) -> None:
    tasks = fill_queue(queue)
    with timed(), working(queue):
        last = [task.result_sync() for task in tasks[-SLOTS:]]
    expect("results", last, EMAILS[-SLOTS:])
    expect("number of results", sum(1 for _ in client.tasks_sync(queue=queue, state="SUCCEEDED")), len(ORDERS))


def running(run: Callable[[taskraft.Task[..., str]], list[str]]) -> Operation:
    def operation(queue: str) -> None:
        with working(queue), timed():
            emails = run(ship.using(queue=queue))
        expect("results", emails, EMAILS)

    return operation


def run_many(task: taskraft.Task[..., str]) -> list[str]:
    return [ended.get() for ended in sorted(client.run_all_sync(map(task.call, ORDERS)), key=lambda ended: ended.place)]


def run_handler(handler: taskraft.Task[[], list[str]], queue: str) -> taskraft.Submitted[list[str]]:
    """Times one task that loops over the orders."""
    task = handler.using(queue=queue, complete_output=True)
    with working(queue, handler):
        if handler is report_in_process:
            task.run_sync()  # starts the pool process
        with timed():
            sent = task.submit_sync()
            for email in EMAILS if handler is signals else ():
                sent.signal_sync("email", email)
            emails = sent.result_sync()
    expect("results", emails, EMAILS)
    return sent


def report(handler: taskraft.Task[[], list[str]], queue: str) -> None:
    chunks = run_handler(handler, queue).output_sync(complete=True)
    expect("output", b"".join(chunk.data for chunk in chunks).decode(), NOTES)


def write_notes(queue: str) -> None:
    run_handler(report_to_file, queue)
    expect("output", (DIRECTORY / "notes").read_text(), NOTES)


@taskraft.task
async def remind(order: Json) -> None: ...


def add_schedule(name: str, order: Json) -> None:
    taskraft.periodic(os.environ["WIDE_CRON"], name=name, kwargs={"order": order})(remind)


@functools.cache
def store_schedules() -> None:
    for order in ORDERS:
        add_schedule(f"order-{order['id']}", order)
    with working("default", remind):
        while sum(1 for _ in client.schedules_sync()) < len(ORDERS):
            time.sleep(POLL_SECONDS)


def declare(queue: str) -> None:
    """Times the start of a worker whose schedules are stored, except for one, which shows when it has compared them."""
    store_schedules()
    add_schedule(queue, {})
    with timed(), working("default", remind):
        while request(f"/v1/schedules/{queue}").get("name") != queue:
            time.sleep(POLL_SECONDS)


OPERATIONS: dict[str, Callable[[str], object]] = {
    "bare-submit-one": submitting(lambda queue: [request("/v1/tasks", bare_task(queue, order)) for order in ORDERS]),
    "submit-one": submitting(lambda queue: list(map(ship.using(queue=queue).submit_sync, ORDERS))),
    "bare-submit-many": submitting(bare_submit_many),
    "submit-many": submitting(fill_queue),
    "submit-typed": submit_typed,
    "submit-encrypted": submitting(lambda queue: fill_queue(queue, ship_encrypted)),
    "bare-submit-large": submitting(bare_submit_large, 1),
    "submit-large": submitting(lambda queue: ship.using(queue=queue).submit_sync({queue: ORDERS}), 1),
    "submit-batch": submitting(submit_batch),
    "bare-get": reading(lambda _, tasks: [int(request(f"/v1/tasks/{task.id}")["id"]) for task in tasks]),
    "get": reading(lambda _, tasks: [task.record_sync().id for task in tasks]),
    "bare-list": reading(bare_list),
    "list": reading(lambda queue, _: [record.id for record in client.tasks_sync(queue=queue)]),
    "work": work,
    "run-one": running(lambda task: list(map(task.run_sync, ORDERS))),
    "run-many": running(run_many),
    "report-to-file": write_notes,
    "report": functools.partial(report, report_on_loop),
    "report-thread": functools.partial(report, report_in_thread),
    "report-process": functools.partial(report, report_in_process),
    "steps": functools.partial(run_handler, steps),
    "children": functools.partial(run_handler, children),
    "signals": functools.partial(run_handler, signals),
    "declare": declare,
}

if __name__ == "__main__":
    for line in sys.stdin:
        name, trial_queue = line.split()
        OPERATIONS[name](trial_queue)
        print("done", flush=True)
