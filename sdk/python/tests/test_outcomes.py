"""A replay never contradicts what the sender of a request was told, with a real master and inline."""

import asyncio
import contextlib
import os
import random
from collections import Counter
from dataclasses import dataclass, field

import pytest

import taskraft
from taskraft import NoAnswer, RequestRejected, testing
from taskraft._client.client import use
from taskraft._workflow import allowance
from workers import until

define = taskraft.task(queue="outcomes", max_attempts=1)
effects = []


@pytest.fixture(scope="module")
def master():
    with testing.Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        yield master
        use(before)


@contextlib.contextmanager
def working(*tasks):
    worker = taskraft.Worker(*tasks, slots=2, queues={"outcomes": 1}, drain_timeout=0, max_kept=0)
    worker.start()
    try:
        yield
    finally:
        worker.stop()


@pytest.fixture
def inline():
    effects.clear()
    with testing.inline(raise_errors=False):
        yield


@pytest.fixture(params=["master", "inline"])
def anywhere(request):
    effects.clear()
    request.getfixturevalue(request.param)
    with working() if request.param == "master" else contextlib.nullcontext():
        yield


@pytest.fixture
def catalogue(tmp_path):
    """Stands for the deployed code. It is a file, so that pool processes see its changes."""
    file = tmp_path / "catalogue"
    file.write_text("tea")
    return file


def objection(catalogue, item):
    with open(catalogue) as file:
        return None if item in file.read().split() else "not sold"


@define
async def cart(catalogue: str, validates: bool) -> list[str]:
    async def check(item):
        await asyncio.sleep(0.001)
        return objection(catalogue, item)

    items = []
    async with taskraft.Saga() as saga:
        saga.on_failure("release", effects.append, "compensated")
        while (request := await taskraft.next_request("add", str)).value != "end":
            try:
                if await request.validate(check) if validates else objection(catalogue, request.value) is None:
                    items.append(request.value)
                    await request.answer(len(items))
            except Exception:
                await taskraft.step("fallback", effects.append, "fell back")
            await request.reject("not sold")  # only the first reply counts
    return items


def _cart_sync(catalogue: str, validates: bool) -> list[str]:
    items = []
    while (request := taskraft.next_request_sync("add", str)).value != "end":
        if request.validate_sync(lambda item: objection(catalogue, item)) if validates else objection(catalogue, request.value) is None:
            items.append(request.value)
            request.answer_sync(len(items))
        request.reject_sync("not sold")
    return items


cart_on_thread = taskraft.task(kind="cart_on_thread", queue="outcomes", max_attempts=1)(_cart_sync)
cart_in_pool = taskraft.task(kind="cart_in_pool", queue="outcomes", max_attempts=1, process=True)(_cart_sync)
every_cart = pytest.mark.parametrize("definition", [cart, cart_on_thread, cart_in_pool], ids=lambda task: task.kind)


def await_suspension(task):
    until(lambda: task.record_sync().state == "SCHEDULED", "the suspension")


def open_cart(definition, catalogue, validates):
    """Returns a suspended cart that has accepted tea, and rejected a piano."""
    task = definition.submit_sync(str(catalogue), validates)
    assert task.ask_sync("add", "tea") == 1
    with pytest.raises(RequestRejected, match="not sold"):
        task.ask_sync("add", "piano")
    await_suspension(task)
    return task


@every_cart
@pytest.mark.parametrize(
    ("deployed", "error"),
    [
        ("tea piano", 'request "add" number 2 was rejected, but this replay answers it: '),
        ("", 'request "add" number 1 was answered, but this replay rejects it: '),
    ],
)
def test_a_disagreement_stops_the_task(anywhere, catalogue, definition, deployed, error):
    task = open_cart(definition, catalogue, validates=False)
    catalogue.write_text(deployed)
    assert testing.replay_sync(definition, task.record_sync()).error.startswith(error)
    task.signal_sync("add", "end")
    record = task.wait_sync(30)
    assert (record.state, effects) == ("DEAD", [])
    assert record.error.startswith(error)


@every_cart
def test_a_validator_keeps_its_verdicts(anywhere, catalogue, definition):
    task = open_cart(definition, catalogue, validates=True)
    task.signal_sync("add", "cake")  # which awaits no answer
    assert task.ask_sync("add", "tea", request_id="second") == 2
    catalogue.write_text("piano cake")
    assert task.ask_sync("add", "piano") == 3
    names = [step.name for step in task.record_sync().steps]
    assert {"add 2 (validator refused)", "add second (validator accepted)"} <= set(names)
    assert testing.replay_sync(definition, task.record_sync()).unused == []
    task.signal_sync("add", "end")
    assert task.result_sync(30) == ["tea", "tea", "piano"]


def test_a_validator_adopts_the_outcomes_of_older_code(inline, catalogue):
    record = open_cart(cart, catalogue, validates=False).record_sync()
    record["spec"]["payload"] = cart.call(str(catalogue), True).spec()["payload"]
    catalogue.write_text("piano")
    assert testing.replay_sync(cart, record).outcome == "pending"


def test_an_outcome_that_is_not_binding_causes_one_warning(inline, catalogue, caplog):
    record = open_cart(cart, catalogue, validates=False).record_sync()
    for step in record["steps"]:
        step.pop("outcome_binding", None)
    catalogue.write_text("piano")
    assert testing.replay_sync(cart, record).outcome == "pending"
    assert caplog.text.count("but this replay") == 1


def test_a_worker_with_the_old_code_takes_over(master):
    runs = Counter()

    def version(sells):
        async def shop() -> None:
            runs[sells] += 1
            while True:
                request = await taskraft.next_request("add", str)
                await (request.answer() if request.value == sells else request.reject("not sold"))

        return taskraft.Task(shop, "versioned", False, {"queue": "outcomes", "max_attempts": 1})

    old = version("tea")
    with working(old):
        task = old.submit_sync()
        task.ask_sync("add", "tea")
        with working(version("piano")):
            while runs["piano"] == 0:
                task.ask_sync("add", "tea", timeout=30)
                until(task.parked_for_sync, "the suspension")
            task.ask_sync("add", "tea", timeout=30)
            task.cancel_sync()


@define
async def late_answer() -> None:
    """Its answer comes after its saga has failed, and so is never sent."""
    request, failed = await taskraft.next_request("book"), asyncio.Event()

    async def book():
        async def work():
            await failed.wait()
            await asyncio.sleep(0.05)

        await taskraft.step("book", work)
        await request.answer()

    async def pay():
        def decline():
            raise taskraft.Permanent("declined")

        try:
            await taskraft.StepPolicy().step("pay", decline)
        finally:
            failed.set()

    with contextlib.suppress(taskraft.Permanent):
        async with taskraft.Saga() as saga:
            saga.on_failure("undo", lambda: None)
            await asyncio.gather(book(), pay())
    await request.reject("declined")
    await taskraft.wait_signal("end")


def test_the_reply_of_a_failed_saga_is_not_compared(inline):
    task = late_answer.submit_sync()
    with pytest.raises(RequestRejected):
        task.ask_sync("book")
    task.signal_sync("end")
    task.result_sync()


@define
async def misused(how: str) -> None:
    request = await taskraft.next_request("n" * 120)
    checks = {"twice": lambda _: None, "boolean": lambda _: True, "step": lambda _: taskraft.step("look", str), "raises": lambda _: 1 / 0}
    await request.validate(checks[how])
    await request.validate(checks[how])


@pytest.mark.parametrize(
    ("how", "error"),
    [("twice", "call validate once"), ("boolean", "returned a bool"), ("step", "a replay skips"), ("raises", "ZeroDivisionError")],
)
def test_a_misused_validator_fails_the_attempt(inline, how, error):
    task = misused.submit_sync(how)
    with pytest.raises(NoAnswer):
        task.ask_sync("n" * 120, request_id="id")
    record = task.record_sync()
    assert error in record.error
    # The TypeScript test has the same name.
    assert [step.name for step in record.steps[1:]] == (["n" * 98 + "~b62fc40f (validator accepted)"] if how == "twice" else [])


def test_a_dead_task_keeps_its_key_until_it_is_resolved(anywhere):
    key = f"account {random.random()}"
    start = misused.using(unique_key=key, unique_until="resolved")
    start.signal_with_start_sync("n" * 120, None, "raises").wait_sync(30)
    for call in (
        lambda: start.submit_sync("raises"),
        lambda: start.signal_with_start_sync("other", None, "raises"),
        lambda: start.ask_with_start_sync("other", None, int, "raises"),
        lambda: taskraft.client().signal_by_key_sync(key, "other"),
    ):
        with pytest.raises(taskraft.Refused) as refused:
            call()
        assert refused.value.reason == "UNIQUE_KEY_TAKEN"


@dataclass
class Deployment:
    """The code of the generated handler."""

    styles: dict[str, str]  # by request name: how its branch decides
    largest: int = 5  # amount that is accepted
    per_round: int = 6  # requests before a restart
    declined: set[int] = field(default_factory=set)  # the requests whose steps fail
    has_policy: bool = False
    has_audit: bool = False
    pauses_at: int = 0  # the invoice after which the handler waits for a deployment


code = Deployment({})


class Declined(Exception):
    pass


def book(number):
    if number in code.declined:
        raise Declined
    effects.append(number)


@define
async def ledger(balance: int) -> None:
    handled, lock = 0, asyncio.Lock()

    def check(amount):
        return "too large" if amount > code.largest else "overdrawn" if balance + amount < 0 else None

    async def carry_out(request, style):
        nonlocal balance
        number, amount = request.value
        if not (await request.validate(lambda value: check(value[1])) if style == "validates" else check(amount) is None):
            return await request.reject("no")
        if style == "answers first":
            await request.answer(balance + amount)
        try:
            await (taskraft.StepPolicy(max_attempts=1) if code.has_policy else taskraft).step(f"book {number}", book, number)
        except (Declined, taskraft.StepFailed):
            return await request.reject("declined")
        await taskraft.step(f"tidy {number}", str)
        balance += amount
        await request.answer(balance)

    async def serve(name, style):
        nonlocal handled
        while True:
            request = await taskraft.next_request(name, tuple[int, int])
            async with lock:
                await carry_out(request, style)
            handled += 1
            if handled >= code.per_round:
                await taskraft.restart(balance)

    await asyncio.gather(*(serve(name, style) for name, style in code.styles.items()))


def check_deployments(seed):
    """Sends random requests between random deployments, and returns whether the task has stopped."""
    rng = random.Random(seed)
    styles = ["validates"] if seed % 2 else ["validates", "answers first", "acts first"]
    code.styles = {name: rng.choice(styles) for name in "abc"[: rng.randint(1, 3)]}
    code.largest, code.per_round = 5, 6
    code.declined, code.has_policy = set(), seed % 3 == 0
    effects.clear()
    task, answered, balance, lowered, changed = ledger.submit_sync(0), [], 0, False, False
    for number in range(20):
        if rng.random() < 0.2 and seed % 4:
            code.largest, changed = rng.randint(1, 9), True
        if rng.random() < 0.1:
            per_round = rng.randint(2, 9)
            lowered |= per_round < code.per_round
            code.per_round = per_round
        name, amount = rng.choice(list(code.styles)), rng.randint(-6, 9)
        if seed % 3 < 2:  # otherwise a step keeps failing
            code.declined = set()
        if rng.random() < 0.3 and code.styles[name] != "answers first":
            code.declined.add(number)
        try:
            answer = task.ask_sync(name, (number, amount))
        except RequestRejected:
            assert effects == answered, f"seed {seed}"
            continue
        except NoAnswer:
            error = task.record_sync().error
            assert effects == answered, f"seed {seed}"
            if number in code.declined and "failed without a retry policy" in error:
                assert not code.has_policy, f"seed {seed}: {error}"
            else:
                assert "but this replay" in error, f"seed {seed}: {error}"
                assert (changed and seed % 2 == 0) or (lowered and "restarts before it" in error), f"seed {seed}: {error}"
            return True
        answered.append(number)
        balance += amount
        assert (answer, effects) == (balance, answered), f"seed {seed}"
    assert effects == answered, f"seed {seed}"
    return False


def test_every_effect_agrees_with_its_answer_through_deployments(inline):
    stopped = Counter(check_deployments(seed) for seed in range(400 if os.environ.get("TIER") == "all" else 40))
    assert stopped.keys() == {True, False}


@define
async def cashbook() -> int:
    total = 0
    while total < 3:
        request = await taskraft.next_request("deposit", int)
        total += request.value
        await taskraft.step(f"book {total}", request.answer, total)
        await request.reject("not booked")  # a replay sees only this reply
    return total


def test_a_reply_inside_a_step_is_not_binding(anywhere):
    sent = cashbook.submit_sync()
    assert sent.ask_sync("deposit", 1) == 1
    assert sent.ask_sync("deposit", 2) == 3
    assert sent.result_sync() == 3


async def charge():
    if taskraft.attempt().failures == 0:
        await asyncio.sleep(60)
    effects.append("charged")


@taskraft.task(queue="outcomes", timeout=1, backoff=(0.01, 0.01))
async def till() -> None:
    request = await taskraft.next_request("pay")
    try:
        await taskraft.step("charge", charge)
        await request.answer("paid")
    finally:
        await request.reject("not paid")


def test_an_interrupted_attempt_leaves_the_request_to_the_next(master):
    effects.clear()
    with working(till):
        sent = till.submit_sync()
        assert sent.ask_sync("pay") == "paid"
        sent.result_sync()
    assert effects == ["charged"]


@define
async def hasty(restarted: bool = False) -> None:
    if not restarted:
        await taskraft.next_request("pay")
        await taskraft.restart(True)


def test_a_restart_warns_of_a_request_in_hand(inline, caplog):
    with pytest.raises(NoAnswer):
        hasty.submit_sync().ask_sync("pay")
    assert "restarts without answering the requests ['pay']" in caplog.text


@define
async def receipt() -> None:
    effects.append("child")


@define
async def teller(catalogue: str, form: str) -> None:
    while True:
        request = await taskraft.next_request("add", str)
        if objection(catalogue, request.value):
            await request.reject("not sold")
        elif request.value == "tea":
            await request.answer(1)
        elif form == "step":
            await taskraft.step(request.value, effects.append, request.value)
        elif form == "child":
            await receipt.step(request.value)
        elif form == "restart":
            await taskraft.restart(catalogue, form)
        elif form == "return":
            return


@define
def teller_on_thread(catalogue: str, form: str) -> None:
    while True:
        request = taskraft.next_request_sync("add", str)
        if objection(catalogue, request.value):
            request.reject_sync("not sold")
        elif request.value == "tea":
            request.answer_sync(1)
        else:
            taskraft.step_sync(request.value, effects.append, request.value)


@pytest.mark.parametrize(
    ("definition", "form"), [*((teller, form) for form in ("step", "child", "restart", "return", "silence")), (teller_on_thread, "step")]
)
def test_nothing_is_done_for_a_rejected_request(anywhere, catalogue, definition, form, monkeypatch):
    monkeypatch.setattr(allowance, "BRIEF_TIMEOUT", 0.05)
    monkeypatch.setattr(allowance, "REPLAY_TEST_TIMEOUT", 0.05)
    task = open_cart(definition, catalogue, form)
    assert testing.replay_sync(definition, task.record_sync()).ok
    catalogue.write_text("tea piano")
    error = 'request "add" number 2 was rejected, but this replay continues with it: '
    assert testing.replay_sync(definition, task.record_sync()).error.startswith(error)
    with pytest.raises(NoAnswer):
        task.ask_sync("add", "tea")
    assert task.record_sync().error.startswith(error)
    assert effects == []


@define
async def pondering() -> None:
    async def refuse():
        request = await taskraft.next_request("loan")
        await asyncio.sleep(0.05)
        await request.reject("no")

    async def pay():
        request = await taskraft.next_request("pay")
        await request.answer(await taskraft.step("pay", lambda: "paid"))

    await asyncio.gather(refuse(), pay())


def test_a_new_step_waits_for_a_slow_rejection(anywhere):
    task = pondering.submit_sync()
    with pytest.raises(RequestRejected):
        task.ask_sync("loan")
    await_suspension(task)
    assert task.ask_sync("pay") == "paid"


@define
async def warehouse(form: str, shipped: int = 0, is_told: bool = False) -> int:
    """One branch ships in two parts, and another restarts."""

    async def ship():
        nonlocal shipped
        while True:
            request = await taskraft.next_request("ship")
            if form != "idle":
                await taskraft.step(f"ship {shipped}", effects.append, "shipped")
            if form != "silent":
                await taskraft.wait_signal("arrived")
            shipped += 1
            if form != "silent":
                await request.answer(shipped)

    if is_told:
        return shipped
    shipping = asyncio.ensure_future(ship())
    await taskraft.next_request("rotate")
    await taskraft.step("flush", str)
    try:
        await taskraft.restart(form, shipped, True)
    finally:
        shipping.cancel()


@pytest.mark.parametrize(("form", "want"), [("busy", None), ("idle", 0), ("silent", 1)])
def test_a_restart_does_not_cut_off_a_request(anywhere, form, want):
    task = warehouse.submit_sync(form)
    task.signal_sync("ship", request_id="first")
    until(lambda: form == "idle" or effects, "the step")
    await_suspension(task)
    task.signal_sync("rotate", request_id="second")  # which the restarting branch does not answer
    if want is None:
        assert 'another branch has begun to carry out request "ship" number 1' in task.wait_sync(30).error
    else:
        assert task.result_sync(30) == want


@define
async def tally(total: int, asks: bool, works: bool) -> int:
    for _ in range(code.per_round):
        n = await taskraft.wait_signal("add", int)
        if n == 0 or (asks and taskraft.should_restart()):
            return total
        if works:
            await taskraft.step(f"add {n}", effects.append, n)
        total += n
    await taskraft.restart(total, asks, works)


@pytest.mark.parametrize(
    ("asks", "works", "state", "want"),
    [(True, True, "DEAD", [1, 2, 3]), (False, True, "DEAD", [1, 2, 3]), (True, False, "SUCCEEDED", [])],
)
def test_an_earlier_restart_before_handled_signals(anywhere, asks, works, state, want):
    code.per_round = 5
    task = tally.submit_sync(0, asks, works)
    for n in (1, 2, 3):
        task.signal_sync("add", n)
    until(lambda: [wait.get("index") for wait in task.record_sync().get("waits", [])] == [3], "the fourth wait")
    code.per_round = 2
    task.signal_sync("add", 0)
    record = task.wait_sync(30)
    assert (record.state, effects) == (state, want)
    assert ('signal "add" number 3 was handled, but this replay restarts before it' in record.error) == works


@define
async def invoices(paid: int) -> int:
    for _ in range(code.per_round):
        if not (invoice := await taskraft.wait_signal("pay", int)):
            return paid
        if code.has_audit:
            await taskraft.step(f"audit {invoice}", str)
        await taskraft.step(f"pay {invoice}", effects.append, invoice)
        paid += 1
        if invoice == code.pauses_at:
            await taskraft.wait_signal("deployed")
    await taskraft.restart(paid)


def submit_invoices(client, pauses_at):
    """Returns a task that has got six invoices before it ran, so that nothing shows which of them it has received."""
    effects.clear()
    code.pauses_at = pauses_at
    task = invoices.submit_sync(0)
    for invoice in (1, 2, 3, 4, 5, 6, 0):
        task.signal_sync("pay", invoice)
    client.drain_sync()
    task.signal_sync("deployed")
    return task


def test_an_earlier_restart_before_early_signals_stops_the_task():
    code.per_round, code.has_audit = 9, False
    with testing.record(raise_errors=False) as client:
        task = submit_invoices(client, pauses_at=6)
        code.per_round = 3
        client.drain_sync()
    assert 'signal "pay" number 4 may have been handled' in task.record_sync().error
    assert effects == [1, 2, 3, 4, 5, 6]


def test_a_removed_step_does_not_stop_a_restart():
    code.per_round, code.has_audit = 3, True
    with testing.record() as client:
        task = submit_invoices(client, pauses_at=2)
        code.has_audit = False
        client.drain_sync()
    assert (task.result_sync(), effects) == (6, [1, 2, 3, 4, 5, 6])


@define
async def strict() -> None:
    await taskraft.wait_signal("count", int)
    await taskraft.next_request("ask", int)


def test_a_signal_that_cannot_be_decoded_is_reported_once(inline, caplog):
    task = strict.submit_sync()
    task.signal_sync("count", "one")
    task.signal_sync("count", 1)
    with pytest.raises(RequestRejected):
        task.ask_sync("ask", "two")
    task.signal_sync("ask", 2)
    lines = [line.partition(",")[0].rpartition(": ")[2] for line in caplog.messages if "cannot be decoded" in line]
    assert lines == ["skipped signal 'count' number 1", "rejected request 'ask' number 1"]
