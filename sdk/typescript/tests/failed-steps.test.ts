/** The event of a failed attempt names the step in which that happened. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, Client, client, type Json, type Submitted, TaskDead } from "taskraft";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { inThread } from "./heavy.js";
import { Mock } from "./mocks.js";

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
    [afterAStep(({ step }) => step("first", fail).catch(() => step("second", fail))), "second"],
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

test("masters of earlier versions get no new fields", async (t) => {
  const { masters } = client();
  const proxy = await Mock.open(async (_, { method, path, body }) => {
    if (/:(steps|report)$/.test(path) && /"(elapsed|step|step_elapsed)":/.test(body)) {
      return [400, { reason: "MALFORMED_REQUEST", detail: "unknown field" }];
    }
    return masters.call(method, path, body || undefined).then(
      (answer) => [200, answer.json()],
      (e) => [e.status ?? 503, { reason: e.reason }],
    );
  });
  const booking = afterAStep(({ step }) => step("book", fail));
  serve(t, [booking], { client: new Client({ masters: [proxy.address] }) });
  t.after(() => proxy.close());
  const { dead, step_recorded } = await eventsOf(await booking.submit());
  assert.equal(step_recorded.detail, "quick");
  assert.match(dead.error, /^Error: broken/);
});
