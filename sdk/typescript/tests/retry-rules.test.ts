/** The options retryOn and noRetryOn. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { runInNewContext } from "node:vm";

import { type Attempt, call, collector, InvalidInput, NoMaster, Permanent, Refused, RetryAfter, type RetryRules, Snooze, task, TaskDead } from "taskraft";
import { inline } from "taskraft/testing";
import { z } from "zod";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { Flaky, inProcess, inThread, Invalid } from "./picky.js";

useMaster();

const RETRIES = { maxAttempts: 3, backoff: [0.001, 0.001] } as const;
const ONLY_FLAKY = { retryOn: Flaky };
const NOT_INVALID = { noRetryOn: [Invalid] };

function fail(error: unknown): never {
  throw error;
}

function runInline(t: TestContext, rules: RetryRules, handler: (attempt: Attempt) => unknown): Promise<unknown> {
  const picky = flow(handler, { ...RETRIES, ...rules });
  t.after(inline([picky]).close);
  return picky.run();
}

const reset = Object.assign(new Error("reset"), { code: "ECONNRESET" });
const circular = new Error("circular");
circular.cause = circular;
const foreign = runInNewContext("TypeError");
const anyOf = (...errors: Error[]): Promise<unknown> => Promise.any(errors.map((error) => Promise.reject(error))).catch((e: unknown) => e);

const CASES: [name: string, rules: RetryRules, error: unknown, isRetried: boolean][] = [
  ["a listed class", { retryOn: [RangeError, Flaky] }, new Flaky(), true],
  ["a subclass", { retryOn: Error }, new Flaky(), true],
  ["an unlisted class", ONLY_FLAKY, new Invalid(), false],
  ["an empty list", { retryOn: [] }, new Flaky(), false],
  ["a thrown string", ONLY_FLAKY, "text", false],
  ["an excluded class", NOT_INVALID, new Invalid(), false],
  ["a class that is not excluded", NOT_INVALID, new Flaky(), true],
  ["a match of both options", { retryOn: Error, ...NOT_INVALID }, new Invalid(), false],
  ["a listed cause", ONLY_FLAKY, new Error("outer", { cause: new Flaky() }), true],
  ["an excluded cause", NOT_INVALID, new Flaky("outer", { cause: new Invalid() }), true],
  ["a negated predicate", { noRetryOn: (e) => !(e instanceof Flaky) }, new Flaky("outer", { cause: reset }), true],
  ["an excluded member", NOT_INVALID, new AggregateError([new Flaky(), new Invalid()]), false],
  ["a circular cause", ONLY_FLAKY, circular, false],
  ["Promise.any with a retryable member", NOT_INVALID, await anyOf(new Flaky(), new Invalid()), true],
  ["Promise.any with only excluded members", NOT_INVALID, await anyOf(new Invalid(), new Invalid()), false],
  ["a predicate on a cause", { retryOn: (e) => e.code === "ECONNRESET" }, new TypeError("fetch failed", { cause: reset }), true],
  ["a predicate that throws", { noRetryOn: (e) => e.response.status === 404 }, reset, true],
  ["a class of another realm", { noRetryOn: foreign }, new Flaky(), true],
  ["ZodError", { noRetryOn: z.ZodError }, z.string().safeParse(1).error, false],
  ["another error than ZodError", { noRetryOn: z.ZodError }, new Flaky(), true],
  ["Permanent", { retryOn: Error }, new Permanent("no"), false],
  ["RetryAfter", { noRetryOn: Error }, new RetryAfter(0.001, "later", { cause: new Invalid() }), true],
  ["Snooze as a cause", NOT_INVALID, new Invalid("outer", { cause: new Snooze(0.001) }), true],
  ["NoMaster", ONLY_FLAKY, new NoMaster("down"), true],
  ["an excluded NoMaster", { noRetryOn: NoMaster }, new NoMaster("down"), false],
  ["a full queue", ONLY_FLAKY, new Refused(429, { reason: "QUEUE_FULL" }), true],
  ["an invalid submit", ONLY_FLAKY, new InvalidInput("kind", []), false],
];

for (const [name, rules, error, isRetried] of CASES) {
  test(`${name} is ${isRetried ? "retried" : "permanent"}`, async (t) => {
    const outcome = await runInline(t, rules, ({ number }) => (number === 1 ? fail(error) : "retried")).catch((e: TaskDead) => e.reason);
    assert.equal(outcome, isRetried ? "retried" : "permanent");
  });
}

test("the rules are checked, and belong to the definition", () => {
  for (const retryOn of ["TypeError", new Flaky(), [Flaky, undefined], async () => true]) {
    assert.throws(() => task("a", { retryOn } as never, () => 1), /task\("a"\): retryOn: got .*want an error class/s);
  }
  assert.throws(() => task("a", () => 1).using(NOT_INVALID as never), /"noRetryOn": it belongs to the definition/);
  assert.throws(() => call("a", 1, ONLY_FLAKY as never), /"retryOn": it belongs to the definition/);
});

test("the record has the original error, and listeners get it as the cause", async (t) => {
  const error = new Invalid("no such account");
  const picky = flow(() => fail(error), { ...RETRIES, ...NOT_INVALID });
  const events: unknown[] = [];
  serve(t, [picky]).on("failed", ({ error, permanent, dead }) => events.push([(error as Error).cause, permanent, dead]));
  const dead: TaskDead = await picky.run(undefined, PATIENCE).catch((e) => e);
  assert.deepEqual([dead.reason, dead.record.attempts], ["permanent", 1]);
  assert.match(dead.error, /^Invalid: no such account\n\n +at .*retry-rules\.test/);
  assert.deepEqual(events, [[error, true, true]]);
});

test("timeouts and the errors of middleware are retried", async (t) => {
  const slow = flow(({ number, signal }) => (number === 2 ? setTimeout(60_000, 0, { signal }) : number), { ...RETRIES, retryOn: [], timeout: 0.5 });
  serve(t, [slow], { middleware: [(_input, { number }, next) => (number === 1 ? fail(new Invalid()) : next())] });
  assert.equal(await slow.run(undefined, PATIENCE), 3);
});

for (const isolated of [inThread, inProcess]) {
  test(`${isolated.kind} decides inside its isolate, and a crash is retried`, async (t) => {
    serve(t, [isolated], { slots: 1 });
    assert.equal(await isolated.run("flaky", PATIENCE), "attempt 2");
    assert.equal(await isolated.run("exit", PATIENCE), "attempt 2");
    await assert.rejects(isolated.run("invalid", PATIENCE), { reason: "permanent", error: /^Invalid: no such account\n\n +at .*picky\.js/ });
  });
}

for (const where of ["step", "function"]) {
  test(`a permanent error in a saga's ${where} makes the saga compensate`, async (t) => {
    const done: string[] = [];
    const ship = (): never => {
      done.push("ship");
      throw new Invalid("no address");
    };
    const order = flow(({ saga, step }) => saga(async (onFailure) => {
      await step("charge", () => done.push("charge"));
      onFailure("refund", () => done.push("refund"));
      await (where === "step" ? step("ship", ship) : ship());
    }), { ...RETRIES, ...ONLY_FLAKY });
    serve(t, [order]);
    await assert.rejects(order.run(undefined, PATIENCE), { reason: "permanent", error: /^Invalid: no address\n\n +at ship/ });
    assert.deepEqual(done, ["charge", "ship", "refund"]);
  });
}

test("a step's permanent error is recorded, so the handler can catch it and continue", async (t) => {
  let tries = 0;
  const result = await runInline(t, NOT_INVALID, async ({ step, sleep }) => {
    const caught = await step("book", () => fail(new Invalid(`try ${++tries}`))).catch((e: unknown) => e);
    await sleep("nap", 1);
    return caught instanceof Permanent && caught.message;
  });
  assert.deepEqual([result, tries], ["Invalid: try 1", 1]);
});

test("a step with a retry policy follows that policy", async (t) => {
  let tries = 0;
  const book = (): number => (++tries < 3 ? fail(new Invalid()) : tries);
  assert.equal(await runInline(t, NOT_INVALID, ({ step }) => step("book", book, { maxAttempts: 3 })), 3);
});

test("a collector's error is permanent only for its own item", async (t) => {
  let calls = 0;
  const store = collector((items: string[]) => (++calls === 1 ? fail(new Invalid("some item")) : items.map((item) => (item === "bad" ? new Invalid(item) : item))), { size: 2, wait: 30 });
  const save = task("save", { queue: "save", ...RETRIES, ...NOT_INVALID }, (item: string, attempt) => store(item, attempt));
  serve(t, [save]);
  const [good, bad] = await Promise.all([save.run("good", PATIENCE), save.run("bad", PATIENCE).catch((e) => e)]);
  assert.equal(good, "good");
  assert.ok(bad instanceof TaskDead);
  assert.deepEqual([bad.summary, bad.reason, bad.record.attempts], ["Invalid: bad", "permanent", 2]);
});
