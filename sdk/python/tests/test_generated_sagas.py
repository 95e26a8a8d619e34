"""Generated handlers with sagas and races leave nothing half done, wherever their tasks are cancelled or their workers die."""

import itertools
import os
import random
import time
from pathlib import Path

import pytest

import taskraft
from invariants import invariant
from saga_programs import BROKEN, Trial, cancelling, check_ledger, generated_on_loop, generated_on_thread
from taskraft import testing
from taskraft._client.client import use
from taskraft.testing.history import History
from workers import Workers

IS_FULL = os.environ.get("TIER") == "all"
FINISHED = ("SUCCEEDED", "CANCELLED", "DEAD")
REVEALING_SEEDS = (179, 267, 291, 338, 445, 594, 819, 3100, 5125, 20006)  # their handlers have combinations that the first seeds lack
_numbers = itertools.count()


def new_trial(directory: Path, seed: int, **more) -> Trial:
    ledger = directory / f"ledger{next(_numbers)}"
    ledger.touch()
    return Trial(seed, str(ledger), **more)


def send_awaited_signal(trial: Trial, task: taskraft.Submitted, record) -> bool:
    """Passes a position, and then ends one of the waits of a suspended task. False: it waits for no signal."""
    waits = sorted((wait.name, wait.index) for wait in record.waits if wait.kind == "STEP_SIGNAL")
    if not waits:
        return False
    Trial(trial.seed, trial.ledger, trial.cancel_at).pass_position(task.id)
    name, index = random.Random(f"{trial.seed} {waits}").choice(waits)
    try:
        task.signal_sync(name, request_id=f"{name} {index}")
    except taskraft.Refused as e:
        assert e.reason == "TASK_ENDED"
    return True


def run_inline(definition, trial: Trial) -> int:
    """Runs a trial to its end, checks it, and returns the number of its positions."""
    with testing.record(raise_errors=False) as client:
        task = definition.submit_sync(trial)
        for turn in range(100):
            client.drain_sync()
            with cancelling:  # a lost attempt does not wait for a step outside sagas, which may be cancelling the task
                pass
            client.drain_sync()
            record = task.record_sync()
            if record.state in FINISHED:
                break
            has_timer = any(wait.kind == "STEP_SLEEP" for wait in record.waits)
            if (has_timer and (trial.seed + turn) % 2) or not send_awaited_signal(trial, task, record):
                client.expire_timer_sync(task)
    with invariant("S58"):
        check_ledger(trial, record)
    return trial.lines().count("position")


@pytest.mark.parametrize("definition", [generated_on_loop, generated_on_thread], ids=lambda task: task.kind)
def test_a_cancellation_at_any_position(tmp_path, definition):
    for seed in range(100 if IS_FULL else 6):
        for position in range(run_inline(definition, new_trial(tmp_path, seed))):
            run_inline(definition, new_trial(tmp_path, seed, cancel_at=position))


@pytest.mark.parametrize("definition", [generated_on_loop, generated_on_thread], ids=lambda task: task.kind)
def test_a_crash_and_a_cancellation_at_any_position(tmp_path, definition, monkeypatch):
    monkeypatch.setattr("taskraft._workflow.unfinished_sagas._THREAD_LAG", 0)  # these handlers start no threads
    assignment = History.assignment

    def mark_cut_off(history):
        fields = assignment(history)
        is_cut_off = history.is_compensating and "cut off" in trial.lines()
        return {**fields, "cut_off": True} if is_cut_off else fields

    monkeypatch.setattr(History, "assignment", mark_cut_off)
    for seed in [*range(100 if IS_FULL else 6), *REVEALING_SEEDS]:
        trial = new_trial(tmp_path, seed)
        for position in range(run_inline(definition, trial)):
            trial = new_trial(tmp_path, seed, cut_off_at=position, has_kills=True)
            run_inline(definition, trial)


@pytest.mark.parametrize("has_kills", [False, True])
def test_cancellations_and_killed_workers_under_a_real_master(tmp_path, has_kills):
    (tmp_path / "jobs.py").write_text("import saga_programs\n")
    rng, count = random.Random(0), 300 if IS_FULL else 30
    options = {"has_kills": has_kills, "is_inline": False}
    trials = [new_trial(tmp_path, seed, cancel_at=rng.randrange(-3, 12), is_long=rng.random() < 0.5, **options) for seed in range(count)]
    for trial in rng.sample([trial for trial in trials if trial.cancel_at > 4], count // 15 * has_kills):
        trial.kill_at = rng.randrange(2)
    with testing.Master(flags=["--raft-timing", "lan"]) as master, Workers([master.http], tmp_path) as workers:
        before = use(master.client)
        try:
            running = {rng.choice([generated_on_loop, generated_on_thread]).submit_sync(trial): trial for trial in trials}
            worker, deaths, end = workers.start("--id", "only"), 0, time.monotonic() + 600
            while running:
                if worker.poll() is not None:
                    worker, deaths = workers.start("--id", "only"), deaths + 1
                for task, trial in list(running.items()):
                    record = task.record_sync()
                    assert time.monotonic() < end, f"{trial} does not finish: {record}"
                    if record.state in FINISHED:
                        del running[task]
                        with invariant("S58"):
                            check_ledger(trial, record)
                    elif record.state == "SCHEDULED":
                        send_awaited_signal(trial, task, record)
                time.sleep(0.02)
        finally:
            use(before)
    assert bool(deaths) == has_kills


def run_with_retries(seeds: range, directory: Path) -> int:
    """Runs trials with broken compensations on the current cluster, checks them, and returns the number of retries.

    Some trials are retried once before they are healed. The first retry after the healing has to undo everything.
    """
    running, retries, end = {}, 0, time.monotonic() + 600
    for seed in seeds:
        rng = random.Random(seed)
        positions = {"cancel_at": rng.randrange(-6, 16), "heal_at": rng.randrange(-30, 16)}
        trial = new_trial(directory, seed, is_inline=False, is_long=rng.random() < 0.3, has_broken_undos=True, **positions)
        running[rng.choice([generated_on_loop, generated_on_thread]).submit_sync(trial).id] = trial
    while running:
        for task_id, trial in list(running.items()):
            task = taskraft.client().task(task_id)
            record, lines = task.record_sync(), trial.lines()
            assert time.monotonic() < end, f"{trial} does not finish: {record}"
            if record.state == "DEAD" and BROKEN in record.error and "last retry" not in lines:
                trial.write("healed\nlast retry" if trial.seed % 3 or "early retry" in lines else "early retry")
                task.retry_sync()
                retries += 1
            elif record.state in FINISHED:
                del running[task_id]
                with invariant("S58"):
                    check_ledger(trial, record)
            elif record.state == "SCHEDULED":
                send_awaited_signal(trial, task, record)
        time.sleep(0.02)
    return retries


def test_a_retry_finishes_the_compensations_that_have_failed(tmp_path):
    (tmp_path / "jobs.py").write_text("import saga_programs\n")
    with testing.Master(flags=["--raft-timing", "lan"]) as master, Workers([master.http], tmp_path) as workers:
        before = use(master.client)
        try:
            workers.start()
            assert run_with_retries(range(300 if IS_FULL else 30), tmp_path) > 0
        finally:
            use(before)
