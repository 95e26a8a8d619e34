"""Passes a text through a step and a TypeScript child. Each hop changes it, so that it is a new blob."""

import os

import taskraft
import taskraft.sealed


def define(kind: str, keys: taskraft.sealed.Keys | None) -> None:
    @taskraft.task(queue="relay.mjs", kind=f"{kind}.onward", keys=keys)
    async def onward(text: str, /) -> str:
        raise NotImplementedError

    @taskraft.task(queue="relay.py", kind=kind, keys=keys)
    async def relay(text: str, /) -> str:
        kept = await taskraft.step("keep", lambda: text[1:] + "p")
        return (await onward.step("onward", kept))[1:] + "P"


define("plain", None)
define("sealed", taskraft.sealed.keys(os.environ["LEDGER"] + ".keys"))
