"""The workflows of parked.py continue with this SDK, under the released master and under the present one."""

import os
import subprocess
from pathlib import Path

import pytest

import parked
import taskraft
from parked import effects
from places import ROOT
from taskraft import testing
from taskraft._client.client import use
from taskraft._core.feature import FLOOR, SUPERVISION
from workers import until

BACKUP = Path(__file__).with_name("testdata") / "v7" / "parked.backup"


@pytest.fixture(scope="module", params=[FLOOR, SUPERVISION] if os.environ.get("TIER") == "all" else [SUPERVISION])
def level(request):
    binary = os.environ["TASKRAFT_BINARY"]
    if request.param == FLOOR:
        binary = str(ROOT.parent.parent / "bin/taskraft-7b74943")
        subprocess.run([ROOT.parent.parent / "scripts/released.sh", binary, "7b74943"], check=True)
        if not Path(binary).exists():
            pytest.skip("this clone lacks the release")
    with testing.Master(binary, flags=["--raft-timing", "lan", "--await-restore"]) as master:
        subprocess.run([binary, "snapshot", "restore", BACKUP, "--paused=false", "--masters", master._grpc], check=True)
        assert master.client.masters.get("/v1/cluster/status")["feature_level"] >= request.param
        before = use(master.client)
        worker = taskraft.Worker(queues={"parked": 1}, max_kept=0)
        worker.start()
        yield request.param
        worker.stop()
        use(before)


@pytest.fixture
def find(level):
    effects.clear()
    return lambda name: taskraft.client().task(taskraft.client().find_sync(name).id, parked.WORKFLOWS[name][0])


def await_wait(task, name):
    until(lambda: task.record_sync().state == "SCHEDULED" and name in [wait.name for wait in task.record_sync().waits], f"the wait {name}")


@pytest.mark.parametrize("name", parked.CHECKOUTS)
def test_a_step_that_keeps_failing_leads_to_its_rejection_again(find, name):
    task = find(name)
    assert "(rejected after errors)" in " ".join(step.name for step in task.record_sync().steps)
    for _ in range(2):
        task.ask_sync("pay", "good", timeout=30)
        await_wait(task, "pay")
    assert effects == ["good", "good"]
    report = testing.replay_sync(parked.WORKFLOWS[name][0], task.record_sync())
    assert (report.outcome, report.would_run[0][:8]) == ("pending", "charge 0")
    with pytest.raises(taskraft.NoAnswer):  # a new request gets the present rule
        task.ask_sync("pay", "bad", timeout=30)
    assert "failed without a retry policy" in task.record_sync().error


@pytest.mark.parametrize("name", parked.REPAIRED)
def test_a_step_that_succeeds_after_its_rejection_stops_the_task(find, name):
    task = find(name)
    effects.append("repaired")
    with pytest.raises(taskraft.NoAnswer):
        task.ask_sync("pay", "good", timeout=30)
    assert 'step "charge 0" had failed and has now succeeded, so give that step a retry policy' in task.record_sync().error
    assert effects == ["repaired", "bad"]


@pytest.mark.parametrize("name", parked.LOOPS)
def test_a_step_may_succeed_for_a_later_request(find, name):
    task = find(name)
    task.ask_sync("pay", "good", timeout=30)
    await_wait(task, "shipped")
    task.signal_sync("shipped")
    assert (task.result_sync(30), effects) == ("done", ["good"])


def test_a_best_effort_step_keeps_failing(find):
    task = find("best effort")
    parked.decline_twice(task)
    await_wait(task, "pay")
    assert set(effects) == {402}


def test_a_fallback_finishes(find):
    task = find("fallback")
    task.signal_sync("end")
    assert (task.result_sync(30), effects) == ("done", ["shipped"])


def test_an_entity_keeps_its_state(find):
    task = find("entity")
    assert [task.ask_sync("deposit", amount, timeout=30) for amount in (5, 6, 7)] == [15, 21, 28]
    assert effects == [5, 6, 7]


def test_an_open_saga_completes(find):
    task = find("confirmed saga")
    task.signal_sync("confirm room", True)
    task.signal_sync("end")
    assert (task.result_sync(30), effects) == ("done", [])


def test_an_open_saga_fails(find):
    task = find("failing saga")
    task.signal_sync("confirm room", False)
    assert (task.wait_sync(30).error.partition("\n")[0], effects) == ("not confirmed", ["released room"])


@pytest.mark.parametrize("name", ["lost wait_any", "lost by hand"])
def test_a_race_that_was_lost_earlier_is_not_compensated_late(find, name):
    task = find(name)
    task.signal_sync("confirm car", "not yet")  # cannot be decoded, and causes a replay inside the second saga
    until(lambda: [wait.index for wait in task.record_sync().waits] == [1], "the replay")
    task.signal_sync("confirm car", True)
    await_wait(task, "end")
    task.signal_sync("end")
    assert (task.result_sync(30), effects) == ("done", [])
