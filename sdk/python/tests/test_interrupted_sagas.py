"""A saga compensates every effect, whatever stands between a step and its on_failure, and wherever its worker dies."""

import time

import pytest

import taskraft
from interrupted_sagas import (
    QUEUE,
    Ledger,
    catch_outside_the_loop,
    interrupted_form,
    interrupted_form_in_a_def,
    run_in_a_pool,
    run_on_threads,
    run_sync,
    stop_in_a_def,
)
from taskraft import testing
from taskraft._client.client import use
from workers import Workers, until

every_handler = pytest.mark.parametrize("handler", [interrupted_form, interrupted_form_in_a_def], ids=["async", "def"])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("workers")
    (directory / "jobs.py").write_text("import interrupted_sagas\n")
    with testing.Master(flags=["--raft-timing", "lan"]) as master, Workers([master.http], directory) as workers:
        yield master, workers


class Worker:
    """A worker process. The masters requeue its tasks as soon as another process has its id."""

    def __init__(self, workers):
        self._workers = workers
        self.start()

    def start(self):
        self._process = self._workers.start("--id", "only", "--queue", QUEUE, "--drain-timeout", "0")

    def shut_down(self):
        self._process.terminate()
        self._process.wait(60)

    def kill(self):
        self._process.kill()
        self._process.wait()


@pytest.fixture(scope="module")
def process(cluster):
    return Worker(cluster[1])


@pytest.fixture
def worker(cluster, process):
    before = use(cluster[0].client)
    yield process
    use(before)


@pytest.fixture
def ledger(tmp_path):
    (tmp_path / "ledger").touch()
    return Ledger(str(tmp_path / "ledger"))


def start_charging(handler, ledger, form):
    """Returns a task whose step "charge" has had its effect, and runs until the ledger releases it."""
    ledger.hold("charge")
    task = handler.submit_sync(ledger, form)
    if form.startswith(("answer", "between validate")):
        task.signal_sync("order", request_id="first")
    until(lambda: "charge" in ledger.effects(), "the charge")
    return task


def await_step(task, name):
    until(lambda: name in [step.name for step in task.record_sync().steps], f"the record of {name}")


def outcome(task, ledger):
    return task.wait_sync(30).state, ledger.effects()


@pytest.mark.parametrize(
    ("handler", "form"),
    [
        *((handler, form) for handler in (interrupted_form, interrupted_form_in_a_def) for form in ("publish_after", "answer_after")),
        (run_sync, "publish_after"),
        (run_in_a_pool, "publish_after"),
    ],
    ids=lambda value: getattr(value, "kind", value),
)
def test_a_cancellation_does_not_strike_before_on_failure(worker, ledger, handler, form):
    task = start_charging(handler, ledger, form)
    task.cancel_sync()
    ledger.release("charge")
    assert outcome(task, ledger) == ("CANCELLED", ["charge", "refund"])


@pytest.mark.parametrize("handler", [interrupted_form, run_sync], ids=["async", "def"])
@pytest.mark.parametrize("form", ["publish_before", "publish_after"])
def test_a_step_that_was_cut_off_runs_again_beside_a_publish(worker, ledger, handler, form):
    task = start_charging(handler, ledger, form)
    worker.kill()
    task.cancel_sync()
    ledger.release("charge")
    worker.start()
    assert outcome(task, ledger) == ("CANCELLED", ["charge", "charge", "refund"])


@every_handler
@pytest.mark.parametrize(("form", "state"), [("publish_in_a_failed_saga", "DEAD"), ("publish_in_a_loser", "SUCCEEDED")])
def test_a_failure_or_a_lost_race_does_not_strike_at_a_publish(worker, ledger, handler, form, state):
    task = start_charging(handler, ledger, form)
    await_step(task, "rival")
    ledger.release("charge")
    assert outcome(task, ledger) == (state, ["charge", "refund"])


@taskraft.task(queue="interrupted_inline")
async def cancelled_before_its_last_publish(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await ledger.step("charge")
        saga.on_failure("refund", ledger.do, "refund")
        if taskraft.attempt().number == 1:
            await taskraft.client().task(taskraft.attempt().task).cancel()
        await taskraft.publish("status", "charged")
    await ledger.step("ship")


def test_a_saga_that_had_not_got_to_its_last_publish_compensates(taskraft_inline, ledger):
    assert outcome(cancelled_before_its_last_publish.submit_sync(ledger), ledger) == ("CANCELLED", ["charge", "refund"])


@pytest.mark.parametrize("handler", [interrupted_form, interrupted_form_in_a_def, run_sync, run_in_a_pool], ids=lambda task: task.kind)
def test_a_cancellation_lets_a_step_with_nested_steps_end(worker, ledger, handler):
    task = start_charging(handler, ledger, "nested")
    task.cancel_sync()
    ledger.release("charge")
    assert outcome(task, ledger) == ("CANCELLED", ["charge", "receipt", "refund"])


@every_handler
def test_the_first_step_that_ends_after_a_cancellation_does_not_interrupt_the_others(worker, ledger, handler):
    ledger.hold("reserve")
    task = start_charging(handler, ledger, "side_by_side")
    until(lambda: "reserve" in ledger.effects(), "the reservation")
    task.cancel_sync()
    ledger.release("reserve")
    await_step(task, "reserve")
    time.sleep(0.2)  # in which the answer to that record could stop the attempt
    ledger.release("charge")
    assert (task.wait_sync(30).state, sorted(ledger.effects())) == ("CANCELLED", ["charge", "refund", "release", "reserve"])


@every_handler
@pytest.mark.parametrize(
    ("form", "state"),
    [("failed_saga", "DEAD"), ("failed_saga_with_a_compensation", "DEAD"), ("failed_saga", "CANCELLED"), ("losing_saga", "SUCCEEDED")],
)
def test_a_step_for_which_a_saga_was_waiting_runs_again_after_a_crash(worker, ledger, handler, form, state):
    task = start_charging(handler, ledger, form)
    await_step(task, "rival")
    worker.kill()
    if state == "CANCELLED":
        task.cancel_sync()
    ledger.release("charge")
    worker.start()
    assert outcome(task, ledger) == (state, ["charge", "charge", "refund"])


@pytest.mark.parametrize("form", ["losing_to_an_error", "losing_to_an_error_by_hand", "losing_to_an_error_in_a_gather"])
@pytest.mark.parametrize(("state", "errors"), [("SUCCEEDED", ""), ("CANCELLED", ""), ("CANCELLED", "t")])
def test_a_step_runs_again_although_an_error_ends_the_event_loop_of_its_saga(worker, ledger, form, state, errors):
    ledger.has_policy = bool(errors)
    task = start_charging(catch_outside_the_loop, ledger, form)
    await_step(task, "rival")
    worker.kill()
    if state == "CANCELLED":
        task.cancel_sync()
    ledger.fail("charge", errors)
    ledger.release("charge")
    worker.start()
    assert outcome(task, ledger) == (state, [*["charge"] * (2 + len(errors)), "refund", "release"])


@pytest.mark.parametrize(
    ("form", "effects"),
    [
        *((f"beside_a_loser {way}", ["charge", "ship"]) for way in ("shield", "wait", "never")),
        *((f"inside_a_loser {way}", ["charge", "refund"]) for way in ("task", "gather", "race", "group", "group_body")),
    ],
)
def test_a_saga_loses_a_race_only_if_the_cancellation_of_the_loser_reaches_it(worker, ledger, form, effects):
    task = start_charging(interrupted_form, ledger, form)
    await_step(task, "rival")
    time.sleep(0.2)  # in which the race ends
    ledger.release("charge")
    assert outcome(task, ledger) == ("SUCCEEDED", effects)


@every_handler
def test_an_inner_saga_whose_last_step_outlasts_the_outer_one_is_undone_once(worker, ledger, handler):
    task = start_charging(handler, ledger, "failed_around_a_last_step")
    await_step(task, "rival")
    ledger.release("charge")
    assert outcome(task, ledger) == ("SUCCEEDED", ["charge", "refund"])
    assert "refund" in [step.name for step in task.record_sync().steps]


@every_handler
@pytest.mark.parametrize("race", ["wait_any", "by_hand"])
def test_the_failed_step_of_a_loser_does_not_hide_a_later_step_that_was_cut_off(worker, ledger, handler, race):
    ledger.hold("outage")
    ledger.hold("charge")
    task = handler.submit_sync(ledger, f"after_a_loser_that_has_failed {race}")
    await_step(task, "rival")
    time.sleep(0.2)  # in which the race ends
    ledger.release("outage")
    until(lambda: "charge" in ledger.effects(), "the charge")
    worker.kill()
    task.cancel_sync()
    ledger.release("charge")
    worker.start()
    assert outcome(task, ledger) == ("CANCELLED", ["outage", "charge", "charge", "refund"])


@every_handler
def test_a_step_that_has_lost_a_race_inside_a_saga_does_not_run_again(worker, ledger, handler):
    assert outcome(start_charging(handler, ledger, "losing_step"), ledger) == ("SUCCEEDED", ["charge"])


@pytest.mark.parametrize("handler", [interrupted_form, run_in_a_pool], ids=["async", "pool"])
def test_a_step_outlasts_the_deadline_of_its_saga(worker, ledger, handler):
    task = start_charging(handler.using(deadline=4), ledger, "nested")
    until(lambda: task.record_sync().state == "STOPPING", "the deadline")
    time.sleep(1)  # in which the worker's own timer expires
    ledger.release("charge")
    assert outcome(task, ledger) == ("DEAD", ["charge", "receipt", "refund"])


@every_handler
@pytest.mark.parametrize("operation", ["inputs", "validate"])
@pytest.mark.parametrize(("ending", "state"), [("cancelled", "CANCELLED"), ("failed", "DEAD"), ("losing", "SUCCEEDED")])
def test_a_branch_does_not_end_at_a_read_or_a_validator(worker, ledger, handler, operation, ending, state):
    task = start_charging(handler, ledger, f"between {operation} {ending}")
    if ending == "cancelled":
        task.cancel_sync()
    else:
        await_step(task, "rival")
    ledger.release("charge")
    assert outcome(task, ledger) == (state, ["charge", "refund"])


def cut_off_and_cancel(worker, ledger, handler, form, errors):
    """Returns a cancelled task whose step "charge" was cut off, and whose repeats fail with these errors."""
    task = start_charging(handler, ledger, form)
    if form.startswith(("failed", "losing")):
        await_step(task, "rival")
    worker.kill()
    task.cancel_sync()
    ledger.fail("charge", errors)
    ledger.release("charge")
    worker.start()
    return task


@pytest.mark.parametrize("has_policy", [False, True], ids=["plain", "policy"])
@pytest.mark.parametrize(
    ("handler", "form"),
    [
        *((interrupted_form, form) for form in ("open_saga", "swallowed_error", "failed_open_saga", "losing_open_saga")),
        *((handler, "open_saga") for handler in (interrupted_form_in_a_def, run_sync, run_in_a_pool)),
    ],
    ids=lambda value: getattr(value, "kind", value),
)
def test_a_repeat_is_retried_like_any_step(worker, ledger, handler, form, has_policy):
    ledger.has_policy = has_policy
    task = cut_off_and_cancel(worker, ledger, handler, form, "tt")
    assert outcome(task, ledger) == ("CANCELLED", [*["charge"] * 4, "refund", "release"])
    backoffs = [step for step in task.record_sync().steps if step.kind == "STEP_BACKOFF"]
    assert len(backoffs) == 2 * has_policy


@pytest.mark.parametrize(
    ("form", "has_policy", "errors"),
    [
        *((form, False, "tp") for form in ("open_saga", "failed_open_saga", "losing_open_saga")),
        *((form, True, "ttp") for form in ("open_saga", "failed_open_saga", "losing_open_saga")),
        ("translated_error", False, "t"),
    ],
)
def test_a_saga_compensates_without_a_repeat_that_has_failed_permanently(worker, ledger, form, has_policy, errors):
    ledger.has_policy = has_policy
    ledger.fail("release", "t")  # the next attempt must not call the step again
    task = cut_off_and_cancel(worker, ledger, interrupted_form, form, errors)
    assert outcome(task, ledger) == ("CANCELLED", [*["charge"] * (1 + len(errors)), "release", "release"])


@pytest.mark.parametrize("has_policy", [False, True], ids=["plain", "policy"])
def test_another_cancellation_gives_up_a_repeat_that_has_used_up_the_attempts(worker, ledger, has_policy):
    ledger.has_policy = has_policy
    charges = ["charge"] * (6 if has_policy else 4)
    task = cut_off_and_cancel(worker, ledger, interrupted_form, "open_saga", "t" * 10)
    assert outcome(task, ledger) == ("DEAD", charges)
    task.cancel_sync()
    assert outcome(taskraft.client().task(task.id), ledger) == ("CANCELLED", [*charges, "release"])


def test_a_step_that_a_timeout_has_interrupted_runs_again(worker, ledger):
    task = start_charging(interrupted_form.using(timeout=2, backoff=(600, 600)), ledger, "open_saga")
    until(lambda: task.record_sync().state == "SCHEDULED", "the timeout")
    ledger.release("charge")
    task.cancel_sync()
    assert outcome(task, ledger) == ("CANCELLED", ["charge", "charge", "refund", "release"])


@pytest.mark.parametrize("handler", [interrupted_form, stop_in_a_def], ids=["async", "def"])
@pytest.mark.parametrize("form", ["beside_a_wait", "before_a_wait_in_cleanup"])
@pytest.mark.parametrize("stop", ["shutdown", "timeout"])
def test_a_wait_does_not_hide_that_a_stop_has_interrupted_a_step(worker, ledger, handler, form, stop):
    task = start_charging(handler.using(timeout=2 if stop == "timeout" else 300, backoff=(600, 600)), ledger, form)
    if stop == "shutdown":
        worker.shut_down()
    until(lambda: task.record_sync().state in ("READY", "SCHEDULED"), "the end of the attempt")
    ledger.release("charge")
    task.cancel_sync()
    if stop == "shutdown":
        worker.start()
    assert outcome(task, ledger) == ("CANCELLED", ["charge", "charge", "refund", "release"])


@every_handler
def test_a_step_runs_again_although_another_one_has_ended_after_the_cancellation(worker, ledger, handler):
    ledger.hold("reserve")
    task = start_charging(handler, ledger, "side_by_side")
    until(lambda: "reserve" in ledger.effects(), "the reservation")
    task.cancel_sync()
    ledger.release("reserve")
    await_step(task, "reserve")
    worker.kill()
    ledger.release("charge")
    worker.start()
    assert (task.wait_sync(30).state, sorted(ledger.effects())) == ("CANCELLED", ["charge", "charge", "refund", "release", "reserve"])


@every_handler
@pytest.mark.parametrize(("form", "state"), [("failed_beside_a_branch", "DEAD"), ("losing_beside_a_loser", "SUCCEEDED")])
def test_other_branches_do_not_hide_that_a_saga_was_waiting_for_a_step(worker, ledger, handler, form, state):
    ledger.hold("aside")
    task = start_charging(handler, ledger, form)
    await_step(task, "rival")
    ledger.release("aside")
    if form == "failed_beside_a_branch":
        await_step(task, "aside")
    time.sleep(0.2)  # in which the other branch could record its next step
    worker.kill()
    ledger.release("charge")
    worker.start()
    assert (task.wait_sync(30).state, [one for one in ledger.effects() if one != "aside"]) == (state, ["charge", "charge", "refund"])


@pytest.mark.parametrize(("form", "state"), [("failed", "DEAD"), ("running", "CANCELLED"), ("waiting", "CANCELLED")])
def test_a_step_that_was_cut_off_on_another_thread_runs_again(worker, ledger, form, state):
    ledger.hold("further")
    task = start_charging(run_on_threads, ledger, form)
    await_step(task, "rival")
    worker.kill()
    if state == "CANCELLED":
        task.cancel_sync()
    ledger.release("charge")
    ledger.release("further")
    worker.start()
    ended, effects = outcome(task, ledger)
    assert (ended, [effect for effect in effects if effect != "further"]) == (state, ["charge", "charge", "refund"])
