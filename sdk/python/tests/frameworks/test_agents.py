"""Pydantic AI agents as workflows, with scripted models, and the code of their guide."""

import asyncio
import collections
import contextlib
import http.client
import json
import re
import socket
import sys

import pytest
from pydantic import BaseModel, Field
from pydantic_ai import Agent, ModelResponse, ModelRetry, TextPart, ToolCallPart, exceptions
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.test import TestModel as EchoModel
from services import running

import taskraft
from cluster import Cluster
from invariants import invariant
from places import CLUSTER, MOCKS, ROOT
from taskraft._client.task import registry
from taskraft.pydantic_ai import Durability
from taskraft.testing import Master, must_be_free
from workers import until

QUICK = taskraft.StepPolicy(backoff=(0.01, 0.01))


@pytest.fixture(scope="module")
def master():
    with Master() as master:
        yield master


def replayed(master, body, **options):
    """Returns what a coroutine function returns in a handler, and checks that a replay gets the same."""
    results = []

    @taskraft.task(kind="agent", backoff=(0.01, 0.01))
    async def handle() -> None:
        results.append(await body())
        if len(results) == 1:
            raise RuntimeError("once more")

    async def run():
        async with taskraft.Worker(registry.pop("agent"), client=master.client, **options):
            await (await master.client.submit(handle.call())).result(60)

    asyncio.run(run())
    assert results == [results[0]] * 2
    return results[0]


def compared(master, body):
    """Is replayed, and also checks that the function returns the same outside a task."""
    outside = asyncio.run(body())
    assert replayed(master, body) == outside
    return outside


def calling(tool, call_id="call"):
    """Returns an agent that passes its prompt to a tool, and answers with the tool's answer."""

    async def respond(messages, info):
        content = messages[-1].parts[-1].content
        return ModelResponse([TextPart(content) if messages[1:] else ToolCallPart(tool.__name__, {"text": content}, call_id)])

    return Agent(FunctionModel(respond), name=tool.__name__, tools=[tool], capabilities=[Durability(tool_policy=QUICK)])


def test_concurrent_and_nested_runs_keep_their_results(master):
    keys = []

    def upper(text: str) -> str:
        keys.append(taskraft.step_key())
        return text.upper()

    async def delegate(text: str) -> str:
        return (await inner.run(text)).output

    async def body():
        return [(run.output, run.run_id) for run in await asyncio.gather(*map(outer.run, "abc"))]

    inner, outer = calling(upper), calling(delegate, call_id="\n" + "é" * 200)
    assert [output for output, _ in replayed(master, body)] == ["A", "B", "C"]
    assert len(set(keys)) == len(keys) == 3


def test_the_model_sees_aliases(master):
    class Order(BaseModel):
        order_id: int = Field(serialization_alias="orderId")

    async def find() -> Order:
        return Order(order_id=1)

    async def body():
        return (await Agent(EchoModel(), name="orders", tools=[find], capabilities=[Durability()]).run("a")).output

    assert json.loads(compared(master, body)) == {"find": {"orderId": 1}}


def test_an_agent_runs_outside_a_handler():
    async def upper(text: str) -> str:
        return text.upper()

    assert asyncio.run(calling(upper).run("a")).output == "A"


@pytest.mark.parametrize("max_kept", [0, 10])
@pytest.mark.parametrize(
    ("error", "tries", "want"),
    [(OSError("down"), 3, "OSError: down"), (exceptions.UserError("bad"), 1, "UserError: bad"), (ModelRetry("again"), 1, "again")],
)
def test_errors_of_a_tool_are_recorded(master, error, tries, want, max_kept):
    calls = []

    async def fail(text: str) -> str:
        calls.append(text)
        raise error

    async def body():
        try:
            return (await calling(fail).run("a")).output
        except taskraft.StepFailed as e:
            return e.error

    assert replayed(master, body, max_kept=max_kept) == want
    assert len(calls) == tries


@pytest.mark.parametrize(
    ("error", "tries"),
    [
        (exceptions.ModelHTTPError.for_category(exceptions.ModelRateLimitError, status_code=429, model_name="a:b", retry_after=999), 3),
        (exceptions.ModelHTTPError(500, "a:b", {"code": "busy"}, headers={"x-request-id": "7"}), 3),
        (exceptions.ModelConnectionError("a:b", "reset"), 3),
        (exceptions.ModelContextWindowExceededError("a:b", "too long"), 1),
    ],
)
def test_errors_of_a_model_keep_their_class(master, error, tries):
    calls = []

    async def respond(messages, info):
        calls.append(messages)
        raise error

    async def body():
        with pytest.raises(type(error)) as raised:
            await Agent(FunctionModel(respond), name="down", capabilities=[Durability(model_policy=QUICK)]).run("a")
        assert raised.value is error or isinstance(raised.value, taskraft.Permanent)
        return str(raised.value), {name: getattr(raised.value, name) for name in vars(error) if not name.startswith("_")}

    compared(master, body)
    assert len(calls) == 1 + tries


@contextlib.contextmanager
def guide(directory, masters):
    """Serves the guide's route, and yields a function that starts a worker."""
    page = (ROOT.parent.parent / "docs/guides/agents.md").read_text()
    for name, code in re.findall(r"<!-- file: (\S+) -->\n```python\n(.*?)```", page, re.S):
        (directory / name).write_text(code)
    env = {"TASKRAFT_HTTP": ",".join(masters), "MODEL": "test"}

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", MOCKS)) == 0

    with contextlib.ExitStack() as stack:

        def start(*command):
            return stack.enter_context(running([sys.executable, "-m", *command], directory / "log", env, directory))

        must_be_free(f"127.0.0.1:{MOCKS}")
        start("uvicorn", "web:app", "--host", "127.0.0.1", "--port", str(MOCKS))
        until(listens, "the route is served", 60)
        yield lambda module: start("taskraft", module, "--id", "agents")


def browser(task):
    """Yields each event's name with the text that a page would then show."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", MOCKS, timeout=120)) as connection:
        connection.request("GET", f"/research/{task.id}/events")
        response, text = connection.getresponse(), ""
        assert response.headers["Content-Type"].startswith("text/event-stream")
        for name, data, _ in zip(response, response, response, strict=True):
            name, data = name.decode().split()[1], json.loads(data.removeprefix(b"data:"))
            text = text + data if name == "token" else data or ""
            yield name, text


QUESTION = taskraft.call("research", {"question": "why?"}, queue="agents")


def test_code_of_the_guide(master, tmp_path):
    with guide(tmp_path, [master.http]) as start_worker:
        start_worker("research")
        events = list(browser(master.client.submit_sync(QUESTION)))
    assert events[-2:] == [("token", '{"count_words":1}'), ("done", '{"count_words":1}')]


def test_fifty_tool_calls_survive_kills(tmp_path):
    for name in ("journal", "tool12", "model5", "model8", "model10"):
        (tmp_path / name).touch()
    with Cluster(CLUSTER, tmp_path) as cluster, guide(tmp_path, cluster.http) as start_worker:
        worker, task = start_worker("scripted"), cluster.client().submit_sync(QUESTION)
        page = browser(task)

        def calls():
            return collections.Counter((tmp_path / "journal").read_text().split())

        def replace(worker, call):
            until(lambda: calls()[call], call)
            worker.kill()
            worker.wait()
            (tmp_path / call).unlink()
            return start_worker("scripted")

        assert ("token", "turn 0 turn 1 turn 2 ") in page
        until(lambda: sum("call_tool" in step.name for step in task.record_sync().steps) == 14, "the other calls are recorded")
        worker = replace(worker, "tool12")
        assert ("token", "turn 3 turn 4 turn 5 ") in page
        leader = cluster.leader()
        (tmp_path / "model5").unlink()
        cluster.kill(leader)
        assert any(text.endswith("turn 8 ") for _, text in page)
        replace(worker, "model8")
        assert ("token", "turn 8 turn 9 turn 10 ") in page
        (tmp_path / "model10").unlink()
        assert list(page)[-1] == ("done", "turn 10 has 50 pages ✓")
    once = [f"tool{i}" for i in range(50)] + [f"model{i}" for i in range(11)]
    with invariant("S23"):  # only the calls that died with their workers ran again
        assert calls() == collections.Counter([*once, "tool12", "model8"])
