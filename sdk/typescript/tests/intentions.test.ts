/** An intention, such as Snooze, counts also inside an AggregateError or as a cause. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { CannotRun, Permanent, RetryAfter, Snooze, StepFailed, task, TaskraftError, Unwell } from "taskraft";
import { inline } from "taskraft/testing";
import { flatten, revive } from "../dist/isolation/flat-error.js";
import { threw } from "../dist/worker/report.js";

const group = (...errors: unknown[]): Error => new AggregateError(errors, "several");
const causedBy = (cause: unknown): Error => new Error("wrapped", { cause });
const alternatives = (...errors: unknown[]): Promise<Error> => Promise.any(errors.map((e) => Promise.reject(e))).catch((e: Error) => e);
const circle = causedBy(undefined);
circle.cause = causedBy(circle);

const effects: Record<string, [Error, object]> = {
  "beside an ordinary error": [group(new Error(), null, new Snooze(5)), { snooze: true, retry_after: "5s" }],
  "behind many errors": [group(...Array.from({ length: 200 }, () => new Error()), new Snooze(5)), { snooze: true, retry_after: "5s" }],
  nested: [causedBy(group(group(causedBy(new RetryAfter(7))))), { retry_after: "7s" }],
  "a permanent cause": [causedBy(new Permanent("no")), { permanent: true }],
  "Permanent first": [group(new CannotRun("no"), new Permanent("no"), new Snooze(5)), { permanent: true }],
  "then CannotRun": [group(new Unwell("full"), new CannotRun("no GPU")), { reason: "CANNOT_RUN", detail: "no GPU" }],
  "then Unwell": [group(new Snooze(5), new Unwell("full")), { reason: "UNWELL", detail: "full" }],
  "then Snooze": [group(new RetryAfter(9), new Snooze(5)), { snooze: true, retry_after: "5s" }],
  "the longest delay": [group(new RetryAfter(null), new RetryAfter(9), new RetryAfter(2)), { retry_after: "9s" }],
  "the widest hold": [
    group(new Snooze(9), new Snooze(2, { hold: "queue" }), new Snooze(5, { hold: "key" })),
    { snooze: true, retry_after: "2s", hold: "HOLD_QUEUE" },
  ],
  "the outer intention": [new RetryAfter(3, "later", { cause: new Permanent("no") }), { retry_after: "3s" }],
  "no cause of the SDK's errors": [new TaskraftError("a call has failed", { cause: new Permanent("no") }), {}],
  "no failed try's intention": [new StepFailed("charge", "429", { cause: new Snooze(5) }), { permanent: true }],
  "an alternative that snoozes": [await alternatives(new Permanent("no"), new Snooze(5)), { snooze: true, retry_after: "5s" }],
  "an alternative with an ordinary error": [causedBy(await alternatives(causedBy(new Permanent("no")), new Error())), {}],
  "only permanent alternatives": [await alternatives(new Permanent("no"), group(new Error(), new Permanent("no"))), { permanent: true }],
  "nested alternatives": [await alternatives(new Permanent("no"), await alternatives(new Permanent("no"), new RetryAfter(7))), { retry_after: "7s" }],
  "Permanent beside alternatives": [group(await alternatives(new Snooze(5)), new Permanent("no")), { permanent: true }],
  "causes in a circle": [circle, {}],
};

function effectOf(error: unknown): object {
  const { body } = threw({ assignment: {} } as never, error);
  return Object.fromEntries(Object.entries(body).filter(([field, value]) => field !== "error" && value));
}

for (const [name, [error, want]] of Object.entries(effects)) {
  test(`the effect of an error, also from an isolate: ${name}`, () => {
    assert.deepEqual(effectOf(error), want);
    assert.deepEqual(effectOf(revive(JSON.parse(JSON.stringify(flatten(error))))), want);
  });
}

test("steps and sagas find the intention too", async (t) => {
  const calls: string[] = [];
  const order = task("order", (_: void, { saga, step }) =>
    saga(async (undo) => {
      undo("refund", () => void calls.push("refund"));
      await step("ship", () => {
        calls.push("ship");
        throw causedBy(calls.length < 4 ? new Snooze(5) : new Permanent("no address"));
      }, { maxAttempts: 2 }).catch((e) => Promise.reject(causedBy(e)));
    }),
  );
  t.after(inline([order]).close);
  await assert.rejects(order.run(), /step "ship" failed: no address/);
  assert.deepEqual(calls, ["ship", "ship", "ship", "ship", "refund"]);
});
