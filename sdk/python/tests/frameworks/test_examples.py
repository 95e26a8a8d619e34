"""The example applications under real servers, while PostgreSQL restarts and the leader is killed.

All servers run at once against one cluster and one database, so the faults happen once.
"""

import contextlib
import http.client
import itertools
import json
import os
import subprocess
import sys
import threading
import time

import pytest
from cluster import Cluster
from invariants import invariant
from places import CLUSTER, MOCKS
from services import BIN, RELAY, REPOSITORY, Postgres, running
from workers import until

import taskraft

DJANGO, FASTAPI = REPOSITORY / "examples" / "django", REPOSITORY / "examples" / "fastapi"
MANAGE = [sys.executable, "manage.py"]

# The WSGI servers import the application first and then fork.
SERVERS = {
    "django-gunicorn": "gunicorn config.wsgi --bind {address} --preload --workers 2 --threads 2 --no-control-socket",
    "django-uwsgi": "uwsgi --module config.wsgi --http-socket {address} --master --processes 2 --need-app",
    "django-uvicorn": "uvicorn config.asgi:application --port {port}",
    "fastapi-gunicorn": "gunicorn app:app --bind {address} --preload --workers 2 --worker-class asgi --no-control-socket",
    "fastapi-uvicorn": "uvicorn app:app --port {port}",
}
USERS = itertools.count(1)


class Customer(threading.Thread):
    """Sends requests to one server until it is stopped, and remembers what was accepted."""

    def __init__(self, name, port, server):
        super().__init__(name=name, daemon=True)
        self.port, self.server, self.stopped = port, server, threading.Event()
        self.accepted, self.errors, self.rounds = [], [], 0

    def request(self, method, path, body=None, content_type="application/x-www-form-urlencoded"):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=90)) as connection:
            connection.request(method, path, body, {"Content-Type": content_type})
            response = connection.getresponse()
            text = response.read()
        assert response.status < 300, f"{method} {path}: {response.status}"
        return json.loads(text)

    def listens(self):
        assert self.server.poll() is None, f"{self.name} has exited"
        with contextlib.suppress(OSError, AssertionError):
            return self.request("GET", "/quote?price=1" if "django" in self.name else "/openapi.json")

    def run(self):
        while not self.stopped.wait(0.05):
            try:
                self.order() if "django" in self.name else self.patch()
            except Exception as e:
                self.errors.append(e)
            self.rounds += 1

    def order(self):
        self.accepted.append(self.request("POST", "/orders", "email=ada@example.org&price=19.90")["id"])
        assert self.request("GET", "/quote?price=10.00") == {"total": "11.90"}

    def patch(self):
        self.accepted.append(self.request("PATCH", f"/users/{next(USERS)}", '{"creditLimit": "19.90"}', "application/json")["task"])

    def is_done(self, id):
        if "django" in self.name:
            return self.request("GET", f"/orders/{id}") == {"charged": "19.90", "confirmed": True}
        return self.request("GET", f"/tasks/{id}") == {"credit_limit": "19.90"}


@pytest.fixture(scope="module")
def database():
    with Postgres(MOCKS) as postgres:
        yield postgres


@pytest.fixture(scope="module")
def shop(database, tmp_path_factory):
    """Starts everything, and returns the cluster and a customer for each server."""
    logs = tmp_path_factory.mktemp("shop")
    with Cluster(CLUSTER, logs) as cluster, contextlib.ExitStack() as stack:
        env = {**database.env, "TASKRAFT_HTTP": ",".join(cluster.http), "DJANGO_SETTINGS_MODULE": "config.settings"}
        subprocess.run([*MANAGE, "migrate", "-v0"], cwd=DJANGO, env=os.environ | env, check=True)
        database.query((FASTAPI / "schema.sql").read_text())
        stack.enter_context(running([*MANAGE, "taskraft_worker", "--slots", "4"], logs / "worker.log", env, DJANGO))
        stack.enter_context(running([RELAY, "run", "--database", database.url, "--masters", ",".join(cluster.grpc)], logs / "relay.log"))
        customers = {}
        for port, (name, line) in enumerate(SERVERS.items(), MOCKS + 1):
            program, *arguments = line.format(address=f"127.0.0.1:{port}", port=port).split()
            more = {"CONN_MAX_AGE": "0"} if program == "uvicorn" else {}
            home = DJANGO if "django" in name else FASTAPI
            server = stack.enter_context(running([BIN / program, *arguments], logs / f"{name}.log", env | more, home))
            customers[name] = Customer(name, port, server)
        for customer in customers.values():
            until(customer.listens, f"{customer.name} listens; see {logs}", 120)
        yield cluster, customers


def progress(customers, rounds):
    goals = {customer: customer.rounds + rounds for customer in customers.values()}
    until(lambda: all(customer.rounds >= goal for customer, goal in goals.items()), "requests are answered", 120)


@pytest.fixture(scope="module")
def faults(shop, database):
    """Runs the faults under load. Returns each server's errors while the database was up."""
    cluster, customers = shop
    client = cluster.client()
    for customer in customers.values():
        customer.start()
    try:
        progress(customers, 5)
        # These tasks start while the database is down.
        client.pause_queue_sync("mail")
        progress(customers, 3)
        errors = {name: list(customer.errors) for name, customer in customers.items()}
        database.stop()
        client.resume_queue_sync("mail")
        until(lambda: any(task.failures for task in client.tasks_sync(queue="mail")), "a task has met the outage", 60)
        database.start()
        progress(customers, 2)  # a request may have started before
        for customer in customers.values():
            customer.errors.clear()
        progress(customers, 5)
        cluster.kill(cluster.leader())
        progress(customers, 8)
    finally:
        for customer in customers.values():
            customer.stopped.set()
            customer.join()
    return {name: errors[name] + customer.errors for name, customer in customers.items()}


@pytest.mark.parametrize("server", SERVERS)
def test_no_accepted_request_is_lost(server, shop, faults):
    customer = shop[1][server]
    assert faults[server] == [], "a request fails only while the database is down"
    assert len(customer.accepted) >= 20
    for id in customer.accepted:
        with invariant("S1"):
            until(lambda id=id: customer.is_done(id) or time.sleep(0.1), f"{server}: {id} is done", 120)


def test_each_order_has_its_tasks_once(shop, faults, database):
    client = shop[0].client()
    until(lambda: database.query("SELECT count(*) FROM shop_order WHERE charged IS NULL") == [(0,)], "all orders are charged", 120)
    ((orders,),) = database.query("SELECT count(*) FROM shop_order")
    with invariant("S3"):
        assert len(list(client.tasks_sync(kind="charge"))) == orders, "a task for each order"
    assert not list(client.tasks_sync("state=DEAD,CANCELLED"))
    assert [schedule.name for schedule in client.schedules_sync()] == ["shop.tasks.delete_old_orders"]
    assert client.trigger_sync("shop.tasks.delete_old_orders").result_sync(60) == 0


STALE_CONNECTIONS = """
import threading, taskraft
from django.db import connection

together = threading.Barrier(3)

@taskraft.task(queue="stale")
def backend_pid() -> int:
    together.wait(60)
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return cursor.fetchone()[0]
"""


def test_persistent_connections_cost_no_attempt_after_a_restart(database, taskraft_master, tmp_path):
    """The settings do not ask for health checks."""
    settings = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "CONN_MAX_AGE": None}}
    (tmp_path / "persistent.py").write_text(f"DATABASES = {settings}")
    (tmp_path / "stale.py").write_text(STALE_CONNECTIONS)
    env = {**database.env, "TASKRAFT_HTTP": taskraft_master.http, "DJANGO_SETTINGS_MODULE": "persistent"}

    def connections():
        tasks = taskraft_master.client.submit_many_sync([taskraft.call("backend_pid", queue="stale", max_attempts=1)] * 3)
        return {task.result_sync(60) for task in tasks}

    with running([sys.executable, "-m", "taskraft", "stale", "--slots", "3"], tmp_path / "log", env, tmp_path):
        before = connections()
        assert before & connections(), "connections are reused"
        database.stop()
        database.start()
        assert not before & connections()


POOLED_CONNECTIONS = """
import taskraft
from asgiref.sync import sync_to_async
from django.db import connection

def query() -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")

taskraft.task(kind="on_thread", queue="pooled")(query)
taskraft.task(kind="in_process", queue="pooled", process=True)(query)

@taskraft.task(queue="pooled")
async def on_loop() -> None:
    await sync_to_async(query)()
"""


@pytest.mark.parametrize("kind", ["on_thread", "on_loop", "in_process"])
def test_pooled_connections_cost_no_attempt_after_a_restart(kind, database, taskraft_master, tmp_path):
    settings = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "OPTIONS": {"pool": {"min_size": 8}}}}
    (tmp_path / "with_pool.py").write_text(f"DATABASES = {settings}")
    (tmp_path / "pooled.py").write_text(POOLED_CONNECTIONS)
    env = {**database.env, "TASKRAFT_HTTP": taskraft_master.http, "DJANGO_SETTINGS_MODULE": "with_pool"}
    call = taskraft.call(kind, queue="pooled", max_attempts=1)
    with running([sys.executable, "-m", "taskraft", "pooled", "--slots", "1"], tmp_path / "log", env, tmp_path):
        taskraft_master.client.submit_sync(call).result_sync(60)
        database.stop()
        database.start()
        for _ in range(3):
            taskraft_master.client.submit_sync(call).result_sync(60)


LONG_QUERY = """
import contextlib, taskraft
from django.db import connection, transaction

@taskraft.task(queue="long", process=True)
def report(atomic: bool) -> None:
    try:
        with transaction.atomic() if atomic else contextlib.nullcontext():
            connection.cursor().execute("SELECT pg_sleep(600)")
    finally:
        connection.cursor().execute("INSERT INTO cleaned VALUES (%s)", [atomic])
"""


@pytest.mark.parametrize("options", [{}, {"pool": True}])
def test_cancel_ends_the_query_of_a_pool_process(options, database, taskraft_master, tmp_path):
    settings = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "OPTIONS": options}}
    (tmp_path / "plain.py").write_text(f"DATABASES = {settings}")
    (tmp_path / "long.py").write_text(LONG_QUERY)
    env = {**database.env, "TASKRAFT_HTTP": taskraft_master.http, "DJANGO_SETTINGS_MODULE": "plain"}
    database.query("DROP TABLE IF EXISTS cleaned; CREATE TABLE cleaned (atomic boolean)")

    def sleeping():
        return database.query("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

    with running([sys.executable, "-m", "taskraft", "long"], tmp_path / "log", env, tmp_path):
        for atomic in (False, True):
            task = taskraft_master.client.submit_sync(taskraft.call("report", {"atomic": atomic}, queue="long"))
            until(sleeping, "the query runs", 60)
            task.cancel_sync()
            until(lambda: not sleeping(), "the query has ended", 60)
        until(lambda: len(database.query("SELECT * FROM cleaned")) == 2, "the handlers have cleaned up", 60)


def test_tests_of_the_django_example(database):
    env = {**os.environ, **database.env, "DJANGO_SETTINGS_MODULE": "config.settings"}
    done = subprocess.run([*MANAGE, "test"], cwd=DJANGO, env=env, capture_output=True, text=True)
    assert done.returncode == 0 and "Ran 1 test" in done.stderr, done.stderr
    subprocess.run([*MANAGE, "makemigrations", "--check", "-v0"], cwd=DJANGO, env=env, check=True)
