"""A manual retry runs a permanently failed compensation again, wherever the compensation is and however it has failed."""

import asyncio
import base64
import contextlib
from collections.abc import Awaitable, Iterator

import pytest

import taskraft
import taskraft.sealed
from taskraft import testing
from taskraft._client.client import use
from test_sealed import FILE
from workers import until

define = taskraft.task(queue="failed_compensations", max_attempts=2, backoff=(0.01, 0.01))
POLICY = taskraft.StepPolicy(max_attempts=2, backoff=(0.01, 0.01))
CLOSED = "the desk is closed"

effects: list[str] = []
broken: set[str] = set()  # the effects that fail


@pytest.fixture(scope="module")
def master() -> Iterator[testing.Master]:
    with testing.Master(flags=["--raft-timing", "lan"]) as master:
        worker = taskraft.Worker(queues={"failed_compensations": 1}, slots=4, client=master.client)
        worker.start()
        yield master
        worker.stop()


@pytest.fixture(autouse=True)
def client(master: testing.Master) -> Iterator[taskraft.Client]:
    effects.clear()
    broken.clear()
    broken.update(["release", "void", "phone"])
    before = use(master.client)
    yield master.client
    use(before)


def do(what: str) -> None:
    if what in broken:
        raise ConnectionError(CLOSED)
    effects.append(what)


async def policy(what: str = "release") -> None:
    await POLICY.step(f"try to {what}", do, what)


async def plain() -> None:
    def release() -> None:
        if broken:
            raise taskraft.Permanent(CLOSED)
        do("release")

    await taskraft.step("try to release", release)


async def fallback() -> None:
    try:
        await policy("phone")
    except taskraft.StepFailed:
        await policy()


async def fallback_then_failure() -> None:
    try:
        await policy("phone")
    except taskraft.StepFailed:
        await taskraft.step("voucher", asyncio.sleep, 0)
    await policy()


async def fallback_then_unrecorded_failure() -> None:
    with contextlib.suppress(taskraft.StepFailed):
        await policy("phone")
    await taskraft.step("voucher", asyncio.sleep, 0)
    await plain()


async def fallback_then_own_error(first=policy) -> None:
    try:
        await first()
    except taskraft.Permanent:
        await taskraft.step("voucher", do, "voucher")
        if broken:
            raise taskraft.Permanent(CLOSED) from None


async def fallback_for_a_plain_step() -> None:
    await fallback_then_own_error(plain)


async def best_effort_plain_steps() -> None:
    with contextlib.suppress(taskraft.Permanent):
        await plain()
    with contextlib.suppress(taskraft.Permanent):
        await taskraft.step("voucher", do, "voucher")


async def alert() -> None:
    try:
        await policy()
    except taskraft.StepFailed:
        await taskraft.step("alert", do, "alert")
        raise


async def collect_errors() -> None:
    errors = []
    for what in ("release", "void", "mail"):
        try:
            await policy(what)
        except taskraft.StepFailed as e:
            errors.append(e)
    if errors:
        raise errors[0]


async def group_errors() -> None:
    results = [(await asyncio.gather(policy(what), return_exceptions=True))[0] for what in ("release", "void", "mail")]
    if errors := list(filter(None, results)):
        raise ExceptionGroup("not undone", errors)


async def retried_after_a_fallback() -> None:
    async def pay() -> None:
        try:
            await policy("phone")
        except taskraft.StepFailed:
            await taskraft.step("voucher", do, "voucher")
        broken.discard("phone")
        do("release")

    await POLICY.step("pay", pay)


async def slow_fallback_beside_a_failure() -> None:
    has_begun = asyncio.Event()

    async def refund() -> None:
        try:
            await policy("phone")
        except taskraft.StepFailed:
            has_begun.set()
            await taskraft.step("voucher", asyncio.sleep, 0.2)

    async def release() -> None:
        await has_begun.wait()
        await policy()

    await asyncio.gather(refund(), release())


async def nested_policies() -> None:
    await POLICY.step("outer", policy)


async def concurrent_steps() -> None:
    for error in filter(None, await asyncio.gather(policy(), POLICY.step("note", asyncio.sleep, 0), return_exceptions=True)):
        raise error


async def book(undo: str, name: str = "") -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure(f"refund{name}", do, f"refund{name}")
        saga.on_failure(f"release{name}", globals()[undo])
        raise taskraft.Permanent("sold out")


async def caught(undo: str) -> None:
    with contextlib.suppress(taskraft.Permanent):
        await book(undo)
    await taskraft.step("apologize", do, "apologize")
    await taskraft.sleep("replay", 0)


async def before_another_saga(undo: str) -> None:
    with contextlib.suppress(taskraft.Permanent):
        await book(undo)
    with contextlib.suppress(taskraft.Permanent):
        async with taskraft.Saga() as saga:
            saga.on_failure("apologize", do, "apologize")
            raise taskraft.Permanent("sold out")


async def two_failures() -> None:
    with contextlib.suppress(taskraft.Permanent):
        async with taskraft.Saga() as saga:
            saga.on_failure("refund", do, "refund")
            saga.on_failure("void", policy, "void")
            saga.on_failure("release", policy)
            raise taskraft.Permanent("sold out")
    await taskraft.step("apologize", do, "apologize")


async def beside_a_busy_branch() -> None:
    busy = asyncio.create_task(asyncio.sleep(3600))
    try:
        await taskraft.step("begin", asyncio.sleep, 0)
        with contextlib.suppress(taskraft.Permanent):
            await book("policy")
        await taskraft.step("apologize", do, "apologize")
    finally:
        busy.cancel()


async def behind_a_lock() -> None:
    lock = asyncio.Lock()

    async def release() -> None:
        if broken:
            raise taskraft.Permanent(CLOSED)
        async with lock:
            do("release")

    async def holder() -> None:
        async with lock:
            await taskraft.sleep("nap", 0)

    async def failing() -> None:
        with contextlib.suppress(taskraft.Permanent):
            async with taskraft.Saga() as saga:
                saga.on_failure("release", release)
                raise taskraft.Permanent("sold out")

    await asyncio.gather(holder(), failing())


async def in_a_race() -> None:
    async def winner() -> None:
        await caught("policy")

    async def loser() -> None:
        await taskraft.wait_signal("too late")
        await taskraft.step("lose", do, "lose")

    await taskraft.wait_any(winner(), loser())
    await taskraft.wait_signal("finish")


async def swallow(undo: str) -> None:
    with contextlib.suppress(taskraft.Permanent):
        await book(undo)


async def reserve(is_blocking: bool) -> None:
    def reserve_sync() -> None:
        with contextlib.suppress(taskraft.Permanent), taskraft.Saga():
            taskraft.step_sync("reserve", do, "reserve")

    async def reserve_async() -> None:
        with contextlib.suppress(taskraft.Permanent):
            async with taskraft.Saga():
                await taskraft.step("reserve", do, "reserve")

    async with taskraft.Saga() as saga:
        await taskraft.step("charge", do, "charge")
        saga.on_failure("refund", do, "refund")
        await (POLICY.step("book", reserve_sync if is_blocking else reserve_async) if broken else reserve_async())


async def saga_in_a_step() -> None:
    await reserve(is_blocking=False)


async def saga_in_a_blocking_step() -> None:
    await reserve(is_blocking=True)


async def before_a_saga_and_a_wait() -> None:
    await swallow("policy")
    async with taskraft.Saga() as saga:
        await taskraft.step("charge", do, "charge")
        saga.on_failure("chargeback", do, "chargeback")
    await taskraft.step("apologize", do, "apologize")
    await taskraft.wait_signal("finish")


async def in_a_saga_that_fails_later() -> None:
    with contextlib.suppress(taskraft.Permanent):
        async with taskraft.Saga() as saga:
            saga.on_failure("apologize", do, "apologize")
            await swallow("policy")
            await taskraft.step("reserve", asyncio.sleep, 0)
            saga.on_failure("void", policy, "void")
            raise taskraft.Permanent("sold out")


async def before_a_rejection() -> None:
    request = await taskraft.next_request("order")
    await swallow("policy")
    await request.reject("sold out")


async def left_behind_while_compensating() -> None:
    has_failed = asyncio.Event()

    async def order() -> None:
        async with taskraft.Saga() as outer:
            outer.on_failure("refund", do, "refund")
            async with taskraft.Saga() as inner:
                inner.on_failure("apologize", do, "apologize")
                has_failed.set()
                raise taskraft.Permanent("sold out")

    branch = asyncio.create_task(order())
    await has_failed.wait()
    assert not branch.done()


async def pay(ending: Awaitable[object]) -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure("refund", do, "refund")
        saga.on_failure("release", policy)
        await ending


async def lost_race() -> None:
    await taskraft.wait_any(pay(taskraft.wait_signal("go")), taskraft.sleep("limit", 0))


async def lost_to_a_saga() -> None:
    async def winner() -> None:
        async with taskraft.Saga() as saga:
            saga.on_failure("undo the winner", do, "undo the winner")
            await taskraft.sleep("limit", 0)

    await taskraft.wait_any(pay(taskraft.wait_signal("go")), winner())


async def lost_while_compensating() -> None:
    has_begun = asyncio.Event()

    async def loser() -> None:
        async with taskraft.Saga() as saga:
            saga.on_failure("refund", do, "refund")
            saga.on_failure("release", policy)
            has_begun.set()
            raise taskraft.Permanent("sold out")

    await taskraft.wait_any(loser(), has_begun.wait())


async def in_an_outer_saga(form: str) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("order", asyncio.sleep, 0)
        saga.on_failure("cancel the order", do, "cancel the order")
        await start(form)
        await taskraft.wait_signal("finish")


async def then_fail(form: str, kind: str) -> None:
    await (swallow("policy") if form == "swallow" else start(form))
    raise {"permanent": taskraft.Permanent("no luck"), "retryable": OSError("no luck"), "long": taskraft.Permanent("x" * 5000)}[kind]


def start(form: str) -> Awaitable[None]:
    name, *arguments = form.split()
    return globals()[name](*arguments)


@define
async def failing_undo(form: str) -> None:
    await start(form)


@define
def failing_undo_in_a_def(form: str) -> None:
    taskraft.wait_all_sync(start(form))


@taskraft.task(queue="failed_compensations", keys=taskraft.sealed.keys(FILE))
async def failing_undo_encrypted(form: str) -> None:
    await start(form)


@define
async def parent_of_failing_undo(form: str) -> None:
    await failing_undo.step("child", form)


@define
def failing_undo_without_a_loop() -> None:
    with contextlib.suppress(taskraft.Permanent), taskraft.Saga() as saga:
        saga.on_failure("refund", do, "refund")
        saga.on_failure("release", POLICY.step_sync, "try to release", do, "release")
        raise taskraft.Permanent("sold out")
    taskraft.step_sync("apologize", do, "apologize")


every_handler = pytest.mark.parametrize(
    "handler", [failing_undo, failing_undo_in_a_def, failing_undo_encrypted], ids=["async", "def", "encrypted"]
)


def expect_dead(task: taskraft.Submitted) -> None:
    record = taskraft.client().task(task.id).wait_sync(30)
    assert (record.state, "compensation 'release' failed" in record.error, CLOSED in record.error) == ("DEAD", True, True)


def heal_and_retry(task: taskraft.Submitted) -> str:
    broken.clear()
    task.retry_sync()
    return taskraft.client().task(task.id).wait_sync(30).state


def await_wait(task: taskraft.Submitted, name: str) -> None:
    until(lambda: name in [wait.name for wait in task.record_sync().waits], f"the wait {name}")


@every_handler
@pytest.mark.parametrize(
    ("form", "before", "after"),
    [
        *(
            (f"caught {undo}", ["refund", "apologize"], ["release"])
            for undo in ("policy", "fallback_then_failure", "nested_policies", "concurrent_steps")
        ),
        ("caught group_errors", ["mail", "refund", "apologize"], ["release", "void"]),
        ("caught retried_after_a_fallback", ["voucher", "refund", "apologize"], ["release"]),
        ("caught fallback", ["refund", "apologize"], ["phone"]),
        ("caught alert", ["alert", "refund", "apologize"], ["release"]),
        ("before_another_saga plain", ["refund", "apologize"], ["release"]),
        ("two_failures", ["refund", "apologize"], ["release", "void"]),
        ("in_a_saga_that_fails_later", ["refund", "apologize"], ["release", "void"]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
@pytest.mark.parametrize("futile_retries", [0, 1])
def test_one_retry_undoes_the_rest(handler, form, before, after, futile_retries):
    task = handler.submit_sync(form)
    expect_dead(task)
    for _ in range(futile_retries):
        task.retry_sync()
        expect_dead(task)
    assert effects == before
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", before + after)


@every_handler
@pytest.mark.parametrize(
    ("undo", "step", "effect", "after"),
    [
        ("fallback_then_own_error", None, "voucher", []),
        ("fallback_then_own_error", "try to release", "voucher", ["release"]),
        ("collect_errors", "try to void", "mail", ["release", "void"]),
    ],
)
def test_a_failure_before_a_success_is_retried_only_on_request(client, handler, undo, step, effect, after):
    task = handler.submit_sync(f"caught {undo}")
    expect_dead(task)
    assert f'their fallback: "{step or "try to release"}"' in task.record_sync().error
    broken.clear()
    task.retry_sync(from_step=step)
    assert (client.task(task.id).wait_sync(30).state, effects) == ("SUCCEEDED", [effect, "refund", "apologize", *after])


@every_handler
@pytest.mark.parametrize("undo", ["fallback_for_a_plain_step", "best_effort_plain_steps"])
def test_no_step_follows_the_unrecorded_error_of_a_nested_step(handler, undo):
    task = handler.submit_sync(f"caught {undo}")
    expect_dead(task)
    assert "cannot go on to step 'voucher'" in task.record_sync().error
    after = ["release", "voucher"] if undo == "best_effort_plain_steps" else ["release"]
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", ["refund", "apologize", *after])


@define
async def compensation_in_a_step() -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("book", lambda: saga.on_failure("refund", do, "refund") or do("charge"))


def test_a_compensation_cannot_be_added_inside_a_step(client):
    record = client.task(compensation_in_a_step.submit_sync().id).wait_sync(30)
    assert (record.state, "'refund' is added inside step 'book'" in record.error, effects) == ("DEAD", True, [])


@define
async def fails_beside_a_step() -> None:
    async def release() -> None:
        if broken:
            raise taskraft.Permanent(CLOSED)

    await asyncio.gather(taskraft.step("release", release), taskraft.step("mail", asyncio.sleep, 0))


def test_a_retry_repeats_a_step_that_has_failed_before_its_sibling_started(client):
    task = fails_beside_a_step.submit_sync()
    assert (client.task(task.id).wait_sync(30).state, heal_and_retry(task)) == ("DEAD", "SUCCEEDED")


def test_blocking_code_is_retried_too():
    task = failing_undo_without_a_loop.submit_sync()
    expect_dead(task)
    task.retry_sync()
    expect_dead(task)
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", ["refund", "apologize", "release"])


@every_handler
@pytest.mark.parametrize("form", ["saga_in_a_step", "saga_in_a_blocking_step"])
def test_a_saga_inside_a_step_stops_its_task_until_the_code_is_corrected(client, handler, form):
    task = handler.submit_sync(form)
    record = client.task(task.id).wait_sync(30)
    assert (record.state, "a saga starts inside step 'book'" in record.error, effects) == ("DEAD", True, ["charge"])
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", ["charge", "reserve"])


@every_handler
@pytest.mark.parametrize(
    ("undo", "listed"),
    [
        ("fallback", ["try to phone", "try to release"]),
        ("fallback_then_failure", ["try to release", "", "try to phone"]),
        ("fallback_then_unrecorded_failure", ["", "try to phone"]),
        ("collect_errors", ["try to release", "", "try to void"]),
        ("slow_fallback_beside_a_failure", ["try to release", "", "try to phone"]),
        ("alert", ["try to release"]),
    ],
)
def test_the_failure_is_recorded_once_and_lists_the_steps_to_run_again(client, handler, undo, listed):
    task = handler.submit_sync(f"caught {undo}")
    expect_dead(task)
    steps = client.masters.get(f"/v1/tasks/{task.id}")["steps"]
    (entry,) = [step for step in steps if step["name"] == "release"]
    assert (entry["kind"], entry["content_type"]) == ("STEP_FAILURE", "application/json; nested=1")
    assert base64.b64decode(entry["result"]).decode().split("\0") == ["compensation", *listed]
    assert steps[steps.index(entry) + 1]["name"] == "release (runs again)"


def test_a_replay_test_skips_the_failure(client):
    task = failing_undo.submit_sync("book policy")
    expect_dead(task)
    assert testing.replay_sync(failing_undo, task.id, client).would_run == ["release"]
    assert (heal_and_retry(task), effects) == ("DEAD", ["refund", "release"])
    report = testing.replay_sync(failing_undo, task.id, client)
    assert (report.would_run, report.unused) == ([], [])


def test_a_late_compensation_does_not_wait_for_a_busy_branch(monkeypatch):
    monkeypatch.setattr("taskraft._workflow.allowance.BRIEF_TIMEOUT", 3600)
    monkeypatch.setattr("taskraft._workflow.allowance.FIRST_RUN_TIMEOUT", 3600)
    task = failing_undo.submit_sync("beside_a_busy_branch")
    expect_dead(task)
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", ["refund", "apologize", "release"])


def test_a_late_compensation_gets_a_lock_that_another_branch_holds(monkeypatch):
    monkeypatch.setattr("taskraft._workflow.compensation_runner.HOLD_TIMEOUT", 0.05)
    task = failing_undo.submit_sync("behind_a_lock")
    expect_dead(task)
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", ["release"])


@every_handler
def test_a_late_compensation_does_not_change_the_winner_of_a_race(handler):
    task = handler.submit_sync("in_a_race")
    await_wait(task, "finish")
    task.signal_sync("too late")
    task.signal_sync("finish")
    expect_dead(task)
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", ["refund", "apologize", "release"])


@pytest.mark.parametrize("is_child", [False, True])
def test_a_cancellation_repeats_the_compensation_and_spares_a_completed_saga(client, is_child):
    task = (parent_of_failing_undo if is_child else failing_undo).submit_sync("before_a_saga_and_a_wait")
    if is_child:
        await_wait(task, "child")
        task = client.task(task.record_sync().waits[0].task)
    await_wait(task, "finish")
    task.cancel_sync()
    expect_dead(task)
    assert (heal_and_retry(task), effects) == ("CANCELLED", ["refund", "charge", "apologize", "release"])


@every_handler
def test_a_late_compensation_does_not_wait_for_the_rejection_that_follows_it(handler):
    task = handler.submit_sync("before_a_rejection")
    task.signal_sync("order", request_id="first")
    expect_dead(task)
    assert (heal_and_retry(task), effects) == ("SUCCEEDED", ["refund", "release"])


@every_handler
def test_an_outer_saga_compensates_after_an_inner_one_whose_branch_is_cancelled(handler):
    record = handler.submit_sync("left_behind_while_compensating").wait_sync(30)
    assert (record.state, effects) == ("SUCCEEDED", ["apologize", "refund"])


@every_handler
@pytest.mark.parametrize("race", ["lost_race", "lost_to_a_saga", "lost_while_compensating"])
def test_a_cancellation_compensates_the_saga_around_a_loser_whose_compensation_has_failed(handler, race):
    task = handler.submit_sync(f"in_an_outer_saga {race}")
    expect_dead(task)
    assert effects == ["refund"]
    for _ in range(2):
        task.cancel_sync()
        expect_dead(task)
        assert effects == ["refund", "cancel the order"]
    assert (heal_and_retry(task), effects) == ("CANCELLED", ["refund", "cancel the order", "release"])


@every_handler
@pytest.mark.parametrize(
    ("form", "names", "own"),
    [
        ("book policy", ["release"], "sold out"),
        ("caught policy", ["release"], None),
        ("two_failures", ["release", "void"], None),
        ("lost_race", ["release"], None),
        ("in_an_outer_saga lost_race", ["release"], None),
        ("then_fail lost_race permanent", ["release"], "no luck"),
        ("then_fail swallow permanent", ["release"], "no luck"),
        ("then_fail swallow long", ["release"], "xxx"),
    ],
)
def test_the_error_of_the_task_starts_with_the_failed_compensations(handler, form, names, own):
    error = handler.submit_sync(form).wait_sync(30).error
    *lines, last = error.split("\n")
    failures, rest = lines[: len(names)], "\n".join(lines[len(names) :])
    assert [line.partition(" failed: ")[0] for line in failures] == [f"compensation {name!r}" for name in names]
    assert rest.startswith(own) if own else not rest
    assert "compensation '" not in rest
    assert last == "that work is not undone: retry the task, or catch the error inside the compensation"


def test_a_task_that_uses_up_its_attempts_after_a_failed_compensation_says_so():
    error = failing_undo.submit_sync("then_fail swallow retryable").wait_sync(30).error
    assert (error.startswith("OSError: no luck"), "may have work left to undo" in error) == (True, True)


def test_the_error_of_a_cancelled_task_keeps_the_cause_of_its_saga(client):
    task = failing_undo.submit_sync("book policy")
    expect_dead(task)
    task.cancel_sync()
    failure, own, _ = client.task(task.id).wait_sync(30).error.split("\n")
    assert (failure.startswith("compensation 'release' failed: "), own) == (True, "sold out")
