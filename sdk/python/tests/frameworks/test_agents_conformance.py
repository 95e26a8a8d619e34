"""The suite that Pydantic AI ships for durable engines, against a real master."""

import importlib.util

import pytest
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun

import taskraft
from taskraft._client.task import registry
from taskraft.pydantic_ai import Durability
from taskraft.testing import Master


class Engine:
    """Each run leaves its task DEAD, so that a manual retry replays it from the master's history."""

    name = "Taskraft"
    durability = Durability

    def __init__(self, client):
        self.client = client

    async def handle(self, prompt):
        try:
            self.output = (await self.agent.run(prompt)).output
        except Exception as e:
            self.output = e
        raise taskraft.Permanent("ready for a replay")

    async def run(self, agent, prompt):
        self.agent = agent
        return await self.outcome(await self.client.submit(taskraft.call("suite", {"prompt": prompt})))

    async def recover(self, run, *, after=None):
        task = self.client.task(run.id)
        await task.retry(from_step="" if after is None else run.units[after])
        return await self.outcome(task)

    async def outcome(self, task):
        assert (await task.wait(60)).error.startswith("ready for a replay")
        steps = (await task.record()).steps
        units, failed = ([step.name for step in steps if step.kind == kind] for kind in ("STEP_RUN", "STEP_FAILURE"))
        assert units, self.output
        return EngineRun(str(task.id), self.output, units, failed=failed)


@pytest.fixture(scope="module")
def master():
    with Master() as master:
        yield master


class TestTaskraft(DurableEngineSuite):
    # The case MCP needs fastmcp's server, whose dozens of dependencies are not pinned here.
    cases = {name: case for name, case in DurableEngineSuite.cases.items() if name != "MCP" or importlib.util.find_spec("fastmcp")}

    @pytest.fixture
    def anyio_backend(self):
        return "asyncio"

    @pytest.fixture
    async def engine(self, master):
        engine = Engine(master.client)

        @taskraft.task(kind="suite")
        async def handle(prompt: str) -> None:
            await engine.handle(prompt)

        async with taskraft.Worker(registry.pop("suite"), client=master.client):
            yield engine
