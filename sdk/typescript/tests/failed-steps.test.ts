/** The event of a failed attempt names the step in which that happened. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, Client, client, type Json, Refused, type Submitted, TaskDead } from "taskraft";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { inThread } from "./heavy.js";
import { MASTER } from "./places.js";

useMaster();

const fail = (): Promise<never> => Promise.reject(new Error("broken"));

const afterAStep = (handler: (attempt: Attempt) => Promise<unknown>, options = {}) =>
  flow((attempt) => attempt.step("quick", () => 1).then(() => handler(attempt)), options);

/** Waits until a task is dead, and returns its first event of each type. */
async function eventsOf(sent: Submitted<unknown>): Promise<Json> {
  await assert.rejects(sent.result(PATIENCE), TaskDead);
  const { events } = await client().masters.get(`/v1/events?task=${sent.id}`);
  return Object.fromEntries(events.toReversed().map((event: Json) => [event.type, event]));
}

test("the event names the step", async (t) => {
  const cases = [
    [afterAStep(({ step }) => step("book", fail).catch((cause) => Promise.reject(new Error("no booking", { cause })))), "book"],
    [afterAStep(({ step }) => step("outer", () => step("inner", fail))), "inner"],
    [afterAStep(({ step }) => step("first", fail).catch(() => step("second", fail))), "first"],
    [afterAStep(({ step }) => step("book", fail).catch(fail)), ""],
    [afterAStep(({ step, signal }) => step("hang", () => setTimeout(600_000, 0, { signal })), { timeout: 2 }), "hang"],
  ] as const;
  serve(t, [...cases.map(([task]) => task), inThread], { slots: cases.length });
  const sent = await Promise.all([...cases.map(([task]) => task.submit()), inThread.submit({ act: "failing step" })]);
  const seen = await Promise.all(sent.map(eventsOf));
  assert.deepEqual(
    seen.map(({ dead }) => dead.step ?? ""),
    [...cases.map(([, step]) => step), "book"],
  );
  assert.ok(seen.every(({ step_recorded }) => step_recorded.step_elapsed));
});

/** Returns a worker's client, which gets the cluster's status from a function. The events show which fields it has sent. */
function withStatus(t: TestContext, status: () => Json): Client {
  const own = new Client({ masters: [`127.0.0.1:${MASTER + 2}`] });
  const get = own.masters.get.bind(own.masters);
  t.mock.method(own.masters, "get", async (...args: Parameters<typeof get>) => (args[0] === "/v1/cluster/status" ? status() : get(...args)));
  return own;
}

/** Returns whether a task's step has a duration, its failed step, and whether that has one. */
async function detailsOf(sent: Submitted<unknown>): Promise<unknown[]> {
  const { dead, step_recorded } = await eventsOf(sent);
  assert.match(dead.error, /^Error: broken/);
  return [Boolean(step_recorded.step_elapsed), dead.step ?? "", Boolean(dead.step_elapsed)];
}

test("the first failure names its step without asking for the level again", async (t) => {
  const status = t.mock.fn(() => ({ feature_level: 8 }));
  const first = flow(({ step }) => step("first", fail));
  const own = withStatus(t, status);
  const calls = t.mock.method(own.masters, "call");
  serve(t, [first], { client: own });
  for (let i = 0; i < 2; i++) {
    assert.equal((await eventsOf(await first.submit())).dead.step, "first");
  }
  assert.equal(status.mock.callCount(), 1);
  assert.ok(!calls.mock.calls.some(({ arguments: [, path] }) => path.endsWith(":report")), "the reports use the stream");
});

test("steps and failures are sent although a proxy rejects the request for the level", async (t) => {
  const booking = afterAStep(({ step }) => step("book", fail));
  const rejected = (): never => {
    throw new Refused(403, {});
  };
  serve(t, [booking], { client: withStatus(t, rejected) });
  assert.deepEqual(await detailsOf(await booking.submit()), [true, "book", true]);
});
