/** The guess whether a handler awaits anything besides its durable waits. */

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";

import { IoWatch } from "../dist/workflow/io.js";
import * as waits from "../dist/workflow/wait.js";

const wait = (): Promise<unknown> => Reflect.get(waits, "Durable").make();
const io = (): Promise<unknown> => new Promise(() => undefined);
const cached = io();
const ignore = (): void => undefined;
// oxlint-disable-next-line unicorn/no-thenable -- like a query builder
const query = (answers: boolean): unknown => ({ then: (resolve: () => void) => answers && void setImmediate().then(resolve) });

async function inTurn(...parts: (() => unknown)[]): Promise<void> {
  for (const part of parts) {
    await part();
  }
}

const branch = (): Promise<void> => inTurn(wait);

async function read(next: () => Promise<unknown>): Promise<void> {
  async function* stream(): AsyncGenerator<unknown> {
    yield 1;
    yield await next();
  }
  for await (const item of stream()) {
    assert.equal(item, 1);
  }
}

/** Each form is not busy with a durable wait in the place of `x`, and not idle with anything else. */
const forms: Record<string, (x: () => Promise<unknown>) => unknown> = {
  return: (x) => x(),
  await: (x) => inTurn(() => inTurn(x)),
  "after values": (x) => inTurn(ignore, async () => 1, () => Promise.resolve(), x),
  "after I/O": (x) => inTurn(() => inTurn(setImmediate), x),
  "after a thenable": (x) => inTurn(() => inTurn(() => query(true)), x),
  "after a combinator": (x) => inTurn(() => Promise.all([setImmediate(), 1]).then(ignore), x),
  "first of all": (x) => inTurn(() => Promise.all([x(), wait(), branch(), 1])),
  "last of all": (x) => inTurn(() => Promise.all([1, branch(), wait(), x()])),
  "all with catch": (x) => inTurn(() => Promise.all([x(), branch().catch(ignore), wait().then(ignore)])),
  "mapped branches": (x) => inTurn(() => Promise.allSettled([wait, x, setImmediate].map(async (one) => one()))),
  race: (x) => inTurn(() => Promise.race([Promise.any([branch(), inTurn(x)]), wait()])),
  chain: (x) => inTurn(() => setImmediate().then(x).then(ignore).finally(ignore)),
  generator: (x) => read(x),
  background: (x) => inTurn(() => (void inTurn(x), wait())),
  "background with catch": (x) => inTurn(() => (void inTurn(x).catch(ignore), wait())),
  "awaited one by one": async (x) => {
    const [first, second] = [x(), branch()];
    await first;
    await second;
  },
  "awaited after a background branch": async (x) => {
    const first = x();
    branch().catch(ignore);
    await first;
  },
};

const others: Record<string, () => Promise<unknown>> = {
  "new Promise": io,
  "a cached promise": () => cached,
  "an event": () => once(new EventEmitter(), "never"),
  "a timer with a signal": () => setTimeout(3_600_000, 0, { ref: false, signal: new AbortController().signal }),
  "a thenable": () => inTurn(() => query(false)),
};

async function judge(handler: () => unknown): Promise<string> {
  const watch = new IoWatch();
  void watch.watch(async () => handler());
  await inTurn(setImmediate, setImmediate, setImmediate);
  const { idle, busy } = watch;
  watch.close();
  return idle ? "idle" : busy ? "busy" : "unsure";
}

for (const [name, form] of Object.entries(forms)) {
  test(name, async () => {
    assert.notEqual(await judge(() => form(wait)), "busy");
    assert.notEqual(await judge(() => form(branch)), "busy");
    for (const [what, other] of Object.entries(others)) {
      assert.match(await judge(() => form(other)), /busy/, what);
    }
  });
}

test("the usual forms are surely idle", async () => {
  for (const form of [wait, branch, () => Promise.all([branch(), branch()]), () => Promise.race([wait().then(ignore), branch()])]) {
    assert.equal(await judge(form), "idle");
    assert.equal(await judge(() => inTurn(setImmediate, form)), "idle");
  }
});
