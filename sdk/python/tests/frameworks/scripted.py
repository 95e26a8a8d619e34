"""The agent of docs/guides/agents.md with a scripted model: ten rounds of five parallel tool calls."""

import asyncio
from pathlib import Path

import research
from pydantic_ai import Agent, ModelResponse, ToolReturnPart
from pydantic_ai.models.function import DeltaToolCall, FunctionModel

from taskraft.pydantic_ai import Durability, write_tokens


async def enter(call):
    """Notes a call in the journal, and holds it while the test has a file with its name."""
    with open("journal", "a") as journal:  # noqa: ASYNC230
        journal.write(call + "\n")
    while Path(call).exists():  # noqa: ASYNC110, ASYNC240
        await asyncio.sleep(0.01)


def text_of(page):
    return f"{page:02}" * (25_000 if page % 5 else 100_000)


async def fetch(page: int) -> str:
    await enter(f"tool{page}")
    return text_of(page)


async def respond(messages, info):
    turn = sum(isinstance(message, ModelResponse) for message in messages)
    yield f"turn {turn} "
    await enter(f"model{turn}")
    if turn < 10:
        for i in range(5):  # some providers repeat their ids in each response
            yield {i: DeltaToolCall("fetch", f'{{"page": {5 * turn + i}}}', tool_call_id=f"call{i}")}
    else:
        pages = [part.content for message in messages for part in message.parts if isinstance(part, ToolReturnPart)]
        yield f"has {sum(text == text_of(i) for i, text in enumerate(pages))} pages ✓"


durability = Durability(event_stream_handler=write_tokens)
research.agent = Agent(FunctionModel(stream_function=respond), name="reader", tools=[fetch], capabilities=[durability])
