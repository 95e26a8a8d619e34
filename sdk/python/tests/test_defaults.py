"""An application that sets no option beyond a timeout has every effect right, whatever happens to it."""

import time
from collections import Counter

from cluster import Cluster
from places import CLUSTER
from workers import Workers, until

import taskraft

APPLICATION = """
import socket, time, taskraft

def note(effect):
    with open("ledger", "a") as ledger:
        print(effect, file=ledger)

@taskraft.task(timeout=1)
def bill() -> None:
    note("bill begins")
    for _ in range(65):  # longer than a hung handler gets
        time.sleep(0.2)
    note("billed")

@taskraft.task(timeout=1)
def fetch() -> None:
    if taskraft.attempt().failures == 0:
        ours, silent = socket.socketpair()
        ours.recv(1)
    note("fetched")

@taskraft.task
def remind() -> None:
    note("reminded")

@taskraft.task
def sync(page: int) -> None:
    note(f"synced {page}")
    if page < 3:
        sync.using(unique_key="customer-7").submit_sync(page + 1)

@taskraft.periodic("@every 1s")
@taskraft.task
def report() -> None:
    note("report begins")
    time.sleep(1.5)
    note("report ends")

@taskraft.task
def purge() -> None:
    note("purged")
"""
FIRST_VERSION = APPLICATION + 'taskraft.periodic("@every 1s")(purge)\n'


def test_application_without_options(tmp_path):
    ledger = tmp_path / "ledger"
    ledger.touch()

    def count(effect):
        return ledger.read_text().splitlines().count(effect)

    def deploy(source):
        (tmp_path / "jobs.py").write_text(source)
        known = len(list(client.workers_sync()))
        worker = workers.start("--slots", "8")
        until(lambda: len(list(client.workers_sync())) > known, "the worker is known")
        return worker

    def stop(worker):
        worker.terminate()
        assert worker.wait(60) == 0, workers.log()

    with Cluster(CLUSTER, tmp_path) as cluster, Workers(cluster.http, tmp_path) as workers:
        client = cluster.client()
        keyed = [taskraft.call("remind", unique_key="customer-7"), taskraft.call("sync", {"page": 1}, unique_key="customer-7")]
        tasks = client.submit_many_sync([taskraft.call("bill", timeout=1), taskraft.call("fetch", timeout=1), *keyed])
        first = deploy(FIRST_VERSION)
        until(lambda: count("bill begins") and count("synced 3") and count("purged"), "the jobs run")
        leader = cluster.leader()
        cluster.kill(leader)
        cluster.start(leader)
        assert [task.wait_sync(60).state for task in tasks] == ["SUCCEEDED"] * 4

        second = deploy(APPLICATION)
        stop(first)
        until(lambda: client.get_schedule_sync("purge").dormant_since, "the removed schedule has stopped")

        stop(second)
        fired = client.get_schedule_sync("report").last_time
        time.sleep(3)
        assert client.get_schedule_sync("report").last_time > fired
        assert len(list(client.tasks_sync("kind=report state=READY,SCHEDULED"))) == 1

        purged, reported = count("purged"), count("report ends")
        rolled_back = deploy(FIRST_VERSION)
        until(lambda: count("purged") > purged + 1 and count("report ends") > reported, "the rollback has woken the schedule")
        stop(rolled_back)

    effects = ledger.read_text().splitlines()
    once = ["bill begins", "billed", "fetched", "reminded", "synced 1", "synced 2", "synced 3"]
    assert Counter(effect for effect in effects if not effect.startswith(("report", "purged"))) == Counter(once)
    reports = [effect for effect in effects if effect.startswith("report")]
    assert reports == ["report begins", "report ends"] * (len(reports) // 2)
