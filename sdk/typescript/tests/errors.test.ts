/** Errors keep their reasons, and nothing is misread silently. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { runInNewContext } from "node:vm";

import { z } from "zod";

import * as esm from "taskraft";
import { call, Client, connect, InvalidInput, Permanent, RetryAfter, Snooze, task, TaskDead, TaskraftError, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { decode } from "../dist/core/values.js";
import { all, until } from "./mocks.js";
import { MASTER, NOBODY, TASKRAFT } from "./places.js";
import { installInto } from "./projects.js";

const circle = new Error("round");
circle.cause = new Error("and round", { cause: circle });
const hostile = Proxy.revocable({}, {});
hostile.revoke();
class PaymentError extends Error {
  status = 402;
  config = { password: "secret" };
}

/** What a handler does, and what its task's error is. All of these failures are retried. */
const failures: Record<string, [() => unknown, RegExp]> = {
  "fetch finds no server": [() => fetch(`http://127.0.0.1:${NOBODY}/`), /^TypeError: fetch failed\nCaused by: .*ECONNREFUSED/],
  "a cause": [() => Promise.reject(new Error("no payment", { cause: new Error("declined") })), /^Error: no payment\nCaused by: Error: declined\n\n +at /],
  "a cause behind a long message": [() => Promise.reject(new Error("x".repeat(9000), { cause: "why" })), /x\nCaused by: why\n\n +at /],
  "causes in a circle": [() => Promise.reject(circle), /^Error: round\nCaused by: Error: and round\n\n/],
  "an AggregateError": [
    () => Promise.any([Promise.reject(new RangeError("a", { cause: "deep" })), Promise.reject({ b: 1 })]),
    /^AggregateError: All promises were rejected\n {2}\[0\] RangeError: a\n {4}Caused by: deep\n {2}\[1\] \{ b: 1 \}/,
  ],
  "a class with fields": [() => Promise.reject(new PaymentError("no")), /^PaymentError: no \(status: 402\)\n\n(?!.*secret)/s],
  "an error of another realm": [() => Promise.reject(runInNewContext("new TypeError('far')")), /^TypeError: far\n\n +at /],
  "a plain object": [() => Promise.reject({ status: 429, message: "too many" }), /^\{ status: 429, message: 'too many' \}$/],
  "an object without a prototype": [() => Promise.reject(Object.assign(Object.create(null), { a: 1 })), /a: 1/],
  "a revoked proxy": [() => Promise.reject(hostile.proxy), /cannot be printed/],
  undefined: [() => Promise.reject(undefined), /^undefined$/],
  "an empty string": [() => Promise.reject(""), /^''$/],
  "half an emoji": [() => Promise.reject(new Error("😀".slice(0, 1) + "\0")), /^Error: \ufffd/],
  "a delay that is NaN": [() => Promise.reject(new RetryAfter(Number("Wed, 21 Oct"), "busy")), /^busy \(the delay is not a number/],
  "a delay that is null": [() => Promise.reject(new RetryAfter(null as any, "busy")), /^busy \(the delay is not a number/],
  "a delay that is text": [() => Promise.reject(new RetryAfter("0.01" as any, "busy")), /^busy$/],
  "a negative delay": [() => Promise.reject(new RetryAfter(-1e30, "busy")), /^busy$/],
};

const retried = { maxAttempts: 2, backoff: [0.001, 0.001] } as const;
const failing = task("failing", retried, (name: string) => failures[name]![0]());
const mail = task("mail", { input: z.object({ to: z.string(), at: z.date().optional() }) }, ({ to }) => to);
const lookup: esm.StandardSchema<number> = { "~standard": { version: 1, vendor: "test", validate: () => Promise.reject(new Error("no database")) } };
const flaky = task("flaky", { ...retried, input: lookup }, () => 1);

const directory = mkdtempSync(join(tmpdir(), "taskraft-copy-"));
installInto(directory);
const copy: typeof esm = createRequire(join(directory, "index.js"))("taskraft");
const hopeless = copy.task("hopeless", retried, () => Promise.reject(new copy.Permanent("no")));

let master: Master;
let client: Client;
let worker: Worker;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
  worker = new Worker([failing, mail, flaky, hopeless], { log: () => undefined });
});
after(async () => {
  await worker.stop();
  await master.close();
});

for (const [name, [, error]] of Object.entries(failures)) {
  test(`a handler fails with ${name}`, async () => {
    const dead = await failing.run(name, { timeout: 60 }).catch((e) => e);
    assert.ok(dead instanceof TaskDead);
    assert.match(dead.error, error);
    assert.deepEqual([dead.reason, dead.record.attempts], ["max_attempts", 2]);
  });
}

test("a schema that throws is a failure that may pass", async () => {
  const submitted = await client.submit(call("flaky", 1, retried));
  await assert.rejects(submitted.result(), (e) => e instanceof TaskDead && /no database/.test(e.error) && e.record.attempts === 2);
});

test("two copies of the package share their connection and their errors", async () => {
  assert.notEqual(copy.Permanent, Permanent);
  assert.equal(copy.client(), client);
  await assert.rejects(hopeless.run(), (e) => e instanceof copy.TaskDead && e instanceof TaskDead && e.record.attempts === 1);
  class Mine extends Permanent {}
  const [mine, theirs] = [new Mine("a"), new copy.Permanent("b")];
  assert.deepEqual([mine instanceof copy.Permanent, mine instanceof Mine, mine.name], [true, true, "Mine"]);
  assert.deepEqual([theirs instanceof TaskraftError, theirs instanceof Mine, theirs instanceof Snooze], [true, false, false]);
});

test("an input that does not fit its schema is not submitted", async () => {
  const wrong = mail.call({ to: 7 } as any);
  const ways = [
    client.submit(wrong),
    client.submitMany([wrong]),
    client.batch([], { followUp: [wrong] }),
    client.broadcast(wrong),
    client.schedule("wrong", "@daily", wrong),
    mail.using({ onDead: [wrong] }).submit({ to: "ada" }),
    esm.outboxInsert("postgres", wrong),
  ];
  for (const error of await Promise.all(ways.map((way) => way.catch((e) => e)))) {
    assert.ok(error instanceof InvalidInput);
    assert.match(error.message, /^invalid input for mail: to: .*expected string/);
    assert.equal(error.issues[0]!.path, "to");
  }
  // The handler would get a string.
  await assert.rejects(mail.submit({ to: "ada", at: new Date() }), /at: .*expected date, received string/);
  await assert.rejects(flaky.submit(1), /no database/);
  assert.deepEqual(await all(client.tasks.list("kind=mail")), []);
});

test("mistakes that a working program may have are warned of", async (t) => {
  const warned = t.mock.method(process, "emitWarning", () => undefined);
  const handler = (): number => 1;
  const js = (value: unknown): any => value;
  const mistakes: [() => unknown, RegExp][] = [
    [() => task("a", js({ attempts: 5 }), handler), /^task\("a"\): unknown option "attempts": did you mean "maxAttempts"\?$/],
    [() => task("a", js({ max_attempts: 5 }), handler), /did you mean "maxAttempts"/],
    [() => task("a", js({ backoff: { type: "fixed", delay: 1000 } }), handler), /backoff: got .*fixed.*, want the first and the longest/],
    [() => task("a", js({ input: { parse: handler } }), handler), /input: got .*, want a schema/],
    [() => js(task)("a", handler, { queue: "b" }), /the options are ignored/],
    [() => mail.using(js({ priorty: 1 })), /did you mean "priority"/],
    [() => call("a", 1, js({ labels: new Set() })), /labels: got Set/],
    [() => failing.submit("undefined", js({ delay: 5000 })), /"delay" is ignored here: want task.using/],
    // The warning of "delay" has been emitted, and must not hide the others.
    [() => failing.submit("undefined", js({ delay: 5000, jobId: "a" })), /"jobId" is ignored here: want task.using\(\{ requestId:/],
    [() => failing.submit("undefined", js({ delay: 5000, lifo: true })), /unknown option "lifo"/],
    [() => assert.rejects(hopeless.run(undefined, js({ timeout: null })), TaskDead), /timeout: got null/],
    [() => new Worker([mail], js({ drainTimeout: "half a minute", log: handler })).stop(), /drainTimeout: got 'half a minute'/],
    [() => new Worker([mail], { log: handler }).stop(js(true)), /^stop\(\): true is ignored: want an AbortSignal/],
    [() => client.task(1).result(js(5)).catch(() => undefined), /result\(\): options: got 5, want an object/],
    [() => client.batch([], js({ onDead: [] })), /batch\(\): unknown option "onDead": want one of /],
    [() => client.schedule("a", "@daily", call("a"), js({ tz: "Asia/Tokyo" })), /did you mean "timeZone"/],
    [() => new Client(js({ masters: ["a:1"], tokenfile: "t" })), /did you mean "tokenFile"/],
    [() => new Worker([mail], js({ concurrency: 4, log: handler })).stop(), /^Worker: unknown option "concurrency": did you mean "slots"/],
    [() => call("b", { user: Promise.resolve(1) }), /^the input of b has an object of the type Promise \(at "user"\).*is an await missing/],
    [() => decode(btoa('{"id": 9007199254740993}')), /an integer beyond 2\^53/],
    [() => call("b", { at: new Date("soon") }), /an invalid Date \(at "at"\)/],
    [() => call("b", { done: handler }), /a function \(at "done"\)/],
    ...[/a/, new Error("a"), new ArrayBuffer(1), new Float32Array(1)].map((value): [() => unknown, RegExp] => [() => call("b", [value]), /loses its content/]),
  ];
  decode(btoa('["a\\"9007199254740993", 0.12345678901234567890, 9007199254740991]'));
  assert.equal(warned.mock.callCount(), 0);
  for (const [mistake, want] of mistakes) {
    warned.mock.resetCalls();
    await mistake();
    await mistake();
    assert.equal(warned.mock.callCount(), 1, String(want));
    assert.match(String(warned.mock.calls[0]!.arguments[0]), want);
  }
  warned.mock.resetCalls();
  call("c", { at: new Date(), raw: Buffer.from("a"), url: new URL("http://a"), none: undefined, own: new (class {})() }, { delay: "1m", queue: undefined! });
  assert.equal(warned.mock.callCount(), 0);
});

test("a wrong value of an option that no release has is an error, without a warning", async (t) => {
  const warned = t.mock.method(process, "emitWarning", () => undefined);
  const js = (value: unknown): any => value;
  const mistakes: Record<string, () => unknown> = {
    deadline: () => task("a", js({ deadline: new Date() }), () => 1),
    completeOutput: () => mail.using(js({ completeOutput: "yes" })),
    keys: () => call("a", 1, js({ keys: "keys.json" })),
    keepResults: () => client.batch([], js({ keepResults: true })),
    jitter: () => client.schedule("a", "@daily", call("a"), js({ jitter: true })),
    maxMisfires: () => client.schedule("a", "@daily", call("a"), js({ maxMisfires: "3" })),
    fireTime: () => client.trigger("a", js({ fireTime: "2030-01-01" })),
    requestId: () => client.task(1).signal("go", 1, js({ requestId: 7 })),
    timeout: () => new Client(js({ masters: [master.http], timeout: true })),
    slots: () => new Worker([mail], js({ slots: "2" })),
    queues: () => new Worker([mail], js({ queues: "opts" })),
  };
  for (const [name, mistake] of Object.entries(mistakes)) {
    await assert.rejects(async () => mistake(), new RegExp(`^(Type|Range)Error: .*${name}: got .*, want `));
  }
  assert.equal(warned.mock.callCount(), 0);
});

test("the signal of a second stop is not ignored", { timeout: 120_000 }, async () => {
  let running: AbortSignal | undefined;
  const endless = task("endless", { queue: "endless" }, (_, { signal }) => once((running = signal), "abort").then(() => undefined));
  const own = new Worker([endless], { drainTimeout: 600, log: () => undefined });
  await endless.submit();
  await until(() => running !== undefined, "the handler runs");
  await Promise.all([own.stop(), own.stop(AbortSignal.abort())]);
  assert.equal(running!.reason.why, "draining");
});

test("other mistakes are errors", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const js = (value: unknown): any => value;
  assert.throws(() => call("a", { n: [1n] }), /a BigInt has no form in JSON \(at "0"\)/);
  await assert.rejects(client.submit(call("a", 1, { maxAttempts: NaN })), /maxAttempts: got NaN/);
  await assert.rejects(client.submit(call("a", 1, { runAt: js(Date.now()) })), /runAt: got \d+, want a valid Date/);
  await assert.rejects(client.submit(js({ kind: "a" })), /want a call/);
  await assert.rejects(client.submit(call("a"), { timeout: "soon" }), /got the duration soon/);
  await assert.rejects(client.dead.retry(js({ qeueu: "mail" })), /did you mean "queue"|want one of queue/);
  await assert.rejects(client.queues.update("a", js({ concurrency: 1 })), /unknown setting "concurrency"/);
  assert.throws(() => client.task("7; drop"), /want a positive integer/);
  assert.throws(() => new Worker(js("mail"), js(() => 1)), /want an array of tasks/);
  assert.throws(() => new Worker([mail], js({ slots: "4" })), /slots: got '4', want a number/);
  assert.throws(() => new Worker([mail], js({ queues: "mail" })), /queues: got 'mail', want an array/);
  assert.throws(() => worker.on(js("complete"), () => 1), /no event "complete"/);
});
