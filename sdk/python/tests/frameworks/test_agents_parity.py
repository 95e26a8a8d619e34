"""An agent does the same outside a task, inside one, and in a replay."""

import asyncio
import dataclasses
import datetime
import itertools
import random

import pytest
from pydantic import BaseModel
from pydantic_ai import Agent, ModelResponse, ModelRetry, RunContext, RunUsage, TextPart, ToolCallPart, UsageLimits, exceptions
from pydantic_ai.capabilities import ModelFallback
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.output import PromptedOutput, TextOutput

import taskraft
from taskraft._client.task import registry
from taskraft.pydantic_ai import Durability, notes, runs, write_tokens

pytestmark = pytest.mark.usefixtures("taskraft_inline")

ONCE = taskraft.StepPolicy(max_attempts=1)
effects = []


def in_task(body):
    """Returns what a coroutine function returns in a handler, and then in a replay."""
    results = []
    effects.clear()

    @taskraft.task(kind="parity", max_attempts=2)
    async def handle() -> None:
        results.append(await body())
        if len(results) == 1:
            raise taskraft.RetryAfter(0, "once more")

    try:
        asyncio.run(asyncio.wait_for(handle.run(), 30))
    finally:
        del registry["parity"]
    return results


def compared(body):
    effects.clear()
    outside = asyncio.run(body())
    effects_outside = sorted(effects)
    assert in_task(body) == [outside, outside]
    assert sorted(effects) == effects_outside
    return outside


def durable(model, policy=ONCE, events=None, **options):
    durability = Durability(model_policy=policy, tool_policy=policy, event_stream_handler=events)
    return Agent(model, name="agent", capabilities=[durability], **options)


async def echo(messages, info):
    effects.append("request")
    await asyncio.sleep(0)
    return ModelResponse([TextPart(messages[0].parts[-1].content)])


@pytest.mark.parametrize("fails", [False, True])
def test_limits_hold_across_parallel_delegation(fails):
    async def lead(messages, info):
        effects.append("request")
        return ModelResponse([ToolCallPart("delegate", {}) for _ in range(1 if fails else 3)])

    async def delegate(ctx: RunContext) -> str:
        answer = await Agent(FunctionModel(echo)).run("search", usage=ctx.usage)
        if fails:
            raise KeyError("nothing")
        return answer.output

    async def body():
        usage = RunUsage()
        with pytest.raises(KeyError if fails else exceptions.UsageLimitExceeded):
            await durable(FunctionModel(lead), tools=[delegate]).run("why?", usage=usage, usage_limits=UsageLimits(request_limit=8))
        return usage

    assert compared(body).requests == len(effects)


class Declined(Exception):
    def __init__(self, *, code):
        super().__init__(f"declined with {code}")
        self.code = code
        self.until = datetime.date(2030, 1, 1)


def failing(error):
    async def fail() -> str:
        effects.append("call")
        raise error

    async def body():
        with pytest.raises(type(error)) as raised:
            await durable("test", tools=[fail]).run("a")
        return str(raised.value), [getattr(raised.value, name, None) for name in ("code", "until", "errno", "filename")]

    return body


@pytest.mark.parametrize("error", [Declined(code=51), FileNotFoundError(2, "missing", "a.txt"), exceptions.UsageLimitExceeded("spent")])
def test_errors_of_a_tool_keep_their_class_and_fields(error):
    compared(failing(error))


def test_a_large_error_is_cut():
    first, replay = in_task(failing(Declined(code=random.Random(1).randbytes(9000).hex())))
    assert first == replay


@dataclasses.dataclass
class Owner:
    name: str


class Ticket(BaseModel):
    owner: Owner
    due: datetime.date


async def file_ticket(ctx: RunContext, title: str) -> Ticket:
    effects.append("ticket")
    if not ctx.retry:
        raise ModelRetry("once more")
    handed_off = await Agent(FunctionModel(echo)).run(title, usage=ctx.usage)
    return Ticket(owner=Owner(handed_off.output), due=datetime.date(2030, 1, 1))


@pytest.mark.parametrize("output", [file_ticket, TextOutput(file_ticket), PromptedOutput([file_ticket, Owner])])
def test_an_output_function_is_a_step(output):
    async def body():
        model = "test" if output is file_ticket else FunctionModel(echo)
        result = await durable(model, output_type=output).run('{"result": {"kind": "file_ticket", "data": {"title": "a"}}}')
        return result.output, result.usage

    compared(body)


def test_an_output_function_can_have_steps_and_waits():
    async def approve(title: str) -> str:
        await taskraft.step("ask", effects.append, "ask")
        await taskraft.sleep("think", 1)
        return title

    async def body():
        with taskraft.attempt().steps.suspending_promptly():
            return (await durable("test", output_type=approve).run("a")).output

    assert in_task(body) == ["a", "a"]
    assert effects == ["ask"]


def test_an_output_that_cannot_be_recorded_is_computed_again(caplog):
    async def connect(title: str):
        return range(3)

    async def body():
        return (await durable("test", output_type=connect).run("a")).output

    compared(body)
    assert "runs again in every replay" in caplog.text


@pytest.mark.parametrize("events", [None, write_tokens])
@pytest.mark.parametrize("ending", ["complete", "error", "break"])
def test_a_stream_is_delivered_as_it_goes(ending, events):
    async def body():
        was_read, text = asyncio.Event(), ""

        async def stream(messages, info):
            effects.append("request")
            yield "one "
            await was_read.wait()
            yield "two"
            if ending == "error":
                raise exceptions.ModelConnectionError("a:b", "reset")

        try:
            async with durable(FunctionModel(stream_function=stream), ONCE, events).run_stream("a") as result:
                async for delta in result.stream_text(delta=True, debounce_by=None):
                    text += delta
                    was_read.set()
                    if ending == "break":
                        return text[:3]
                return text, await result.get_output(), result.usage
        except exceptions.ModelConnectionError as e:
            return text, e.message

    compared(body)


@pytest.mark.parametrize("cancelled", [False, True])
def test_a_debounced_stream_is_completed_unless_its_reader_is_cancelled(cancelled):
    async def read():
        was_read = asyncio.Event()

        async def stream(messages, info):
            yield "one "
            await was_read.wait()
            await asyncio.sleep(3600 if cancelled else 0.05)
            effects.append("completed")

        async with durable(FunctionModel(stream_function=stream)).run_stream("a") as result:
            async for _ in result.stream_text(debounce_by=0.001):
                was_read.set()
                if not cancelled:
                    break
                asyncio.current_task().cancel()

    in_task(lambda: asyncio.gather(read(), return_exceptions=True))
    assert effects == ([] if cancelled else ["completed"])


def test_the_reader_of_a_stream_can_make_a_step(caplog):
    async def body():
        notified = asyncio.Event()

        async def stream(messages, info):
            yield "one "
            await notified.wait()
            yield "two"

        async with durable(FunctionModel(stream_function=stream)).run_stream("a") as result:
            await taskraft.step("notify", int)
            notified.set()
            return await result.get_output()

    assert in_task(body) == ["one two"] * 2
    assert "not asked for" not in caplog.text


@pytest.mark.parametrize(("fault", "failures"), [("error", 1), ("error", 2), ("timeout", 1)])
def test_a_stream_that_fails_midway_is_read_again(fault, failures, caplog):
    policy = taskraft.StepPolicy(max_attempts=2, timeout=0.5 if fault == "timeout" else None)
    keepable = []

    async def body():
        notified = asyncio.Event()

        async def stream(messages, info):
            effects.append("request")
            number = effects.count("request")
            yield f"try {number}"
            await notified.wait()
            if number <= failures:
                await asyncio.sleep(3600 if fault == "timeout" else 0)
                raise exceptions.ModelConnectionError("a:b", "reset")
            yield " ends"

        try:
            async with durable(FunctionModel(stream_function=stream), policy).run_stream("a") as result:
                await taskraft.step("notify", effects.append, "notify")
                notified.set()
                return "".join([delta async for delta in result.stream_text(delta=True)])
        except exceptions.ModelConnectionError as e:
            return e.message
        finally:
            keepable.append(taskraft.attempt().steps.keepable)

    assert in_task(body) == ["try 2 ends" if failures == 1 else "reset"] * 2
    assert effects == ["request", "notify", "request"]
    assert not keepable[0], "a worker would keep the reader of the failed try"
    assert "not asked for" not in caplog.text


def test_a_stream_with_tools_a_fallback_and_structured_output():
    async def down(messages, info):
        effects.append("down")
        raise exceptions.ModelHTTPError(503, "a:b")
        yield

    async def look() -> str:
        effects.append("look")
        return "found"

    async def body():
        capabilities = [ModelFallback("test"), Durability(model_policy=ONCE)]
        agent = Agent(FunctionModel(stream_function=down), name="agent", tools=[look], output_type=Owner, capabilities=capabilities)
        async with agent.run_stream("a") as result:
            return [output async for output in result.stream_output(debounce_by=None)][-1], result.usage

    compared(body)


def test_a_stream_without_a_reader_is_retried():
    async def stream(messages, info):
        effects.append("request")
        yield "one"
        if len(effects) == 1:
            raise exceptions.ModelConnectionError("a:b", "reset")

    async def body():
        return (await durable(FunctionModel(stream_function=stream), taskraft.StepPolicy(), write_tokens).run("a")).output

    assert in_task(body) == ["one"] * 2


def names():
    return ["ada", "bob", "eve"][:: 1 if taskraft.attempt().number == 1 else -1]


@pytest.mark.parametrize("differ_in", ["prompt", "prompt with a timestamp", "deps"])
def test_concurrent_runs_find_their_recorded_runs(differ_in, monkeypatch):
    monkeypatch.setattr(runs, "CLAIM_TIME", 0.01)

    async def whoami(ctx: RunContext[Owner]) -> str:
        effects.append("call")
        return ctx.deps.name

    async def ask(name):
        if differ_in == "deps":
            return name in (await durable("test", tools=[whoami]).run("who?", deps=Owner(name))).output
        prompt = name if differ_in == "prompt" else f"{name} at {datetime.datetime.now(datetime.UTC)}"
        return name in (await durable(FunctionModel(echo)).run(prompt)).output

    assert in_task(lambda: asyncio.gather(*map(ask, names()))) == [[True] * 3] * 2
    assert len(effects) == 3


def test_a_new_run_leaves_a_recorded_run_to_its_owner():
    async def body():
        prompts = names()[: 1 if taskraft.attempt().number == 1 else 3]
        return [run.output for run in await asyncio.gather(*map(durable(FunctionModel(echo)).run, prompts))]

    assert in_task(body) == [["ada"], ["eve", "bob", "ada"]]
    assert len(effects) == 3


@pytest.mark.parametrize("prompts", [("12:00", "12:01", "12:01", "12:01"), "abcd"])
def test_changed_prompts_get_their_recorded_answers(prompts, caplog):
    remaining = iter(prompts)

    async def body():
        return [(await durable(FunctionModel(echo)).run(prompt)).output for prompt in itertools.islice(remaining, 2)]

    assert in_task(body) == [list(prompts[:2])] * 2
    assert caplog.text.count("makes another request") == 1


def answers_to(first, replayed):
    async def body():
        prompts = first if taskraft.attempt().number == 1 else replayed
        return [(await durable(FunctionModel(echo)).run(prompt)).output for prompt in prompts]

    return in_task(body)[1]


@pytest.mark.parametrize(("replayed", "answers"), [("cba", "cba"), ("cd", "cd"), ("cdb", "cdb"), ("bad", "bac")])
def test_a_position_counts_only_where_the_items_have_not_moved(replayed, answers):
    assert answers_to("abc", replayed) == list(answers)


def test_a_timestamp_does_not_hide_the_warning_of_another_item(caplog):
    answers_to(["12:00", "ada"], ["12:01", "bob"])
    assert "another item's answer" in caplog.text
    assert caplog.text.count("give each run a run_id") == 2


def test_run_ids_that_change_places_fail_the_task():
    async def body():
        for i, name in enumerate(names()):
            await durable(FunctionModel(echo)).run(name, run_id=str(i))

    with pytest.raises(taskraft.TaskDead, match="replay.*'0'.*'2'.*run_id"):
        in_task(body)


def test_steps_without_notes_are_replayed(monkeypatch):
    monkeypatch.setattr(notes, "attach", lambda result, _: result)
    monkeypatch.setattr(notes, "pack", lambda *_: "")

    async def down(messages, info):
        raise exceptions.ModelHTTPError(503, "a:b")

    async def body():
        with pytest.raises(exceptions.ModelHTTPError, match="503"):
            await durable(FunctionModel(down)).run("a")
        return [run.output for run in await asyncio.gather(*map(durable(FunctionModel(echo)).run, "ab"))]

    compared(body)


def test_events_are_delivered_as_they_go():
    async def body():
        was_read = asyncio.Event()

        async def stream(messages, info):
            yield "one "
            await was_read.wait()
            yield "two"

        async with durable(FunctionModel(stream_function=stream)).run_stream_events("a") as events:
            async for event in events:
                if event.event_kind == "part_start":
                    was_read.set()
        return event.result.output

    assert compared(body) == "one two"
