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

test("an option or a value that would be dropped is an error at the call", async () => {
  const handler = (): number => 1;
  const js = (value: unknown): any => value;
  const plain = task("plain", (input: any) => input);
  class Money {
    cents = 1;
    format(): string {
      return String(this.cents);
    }
  }
  const mistakes: [() => unknown, RegExp][] = [
    [() => task("a", js({ attempts: 5 }), handler), /task\("a"\): unknown option "attempts": did you mean "maxAttempts"\?$/],
    [() => task("a", js({ max_attempts: 5 }), handler), /did you mean "maxAttempts"/],
    [() => task("a", js({ backoff: [60, 300, 1800] }), handler), /backoff: got .*, want the first and the longest/],
    [() => task("a", js({ timeout: null }), handler), /timeout: got null, but there is always a limit/],
    [() => task("a", js({ deadline: new Date() }), handler), /deadline: got /],
    [() => task("a", js({ input: { parse: handler } }), handler), /input: got .*, want a schema/],
    [() => js(task)("a", handler, { queue: "b" }), /the options come after the handler/],
    [() => mail.using(js({ priorty: 1 })), /did you mean "priority"/],
    [() => call("a", 1, js({ labels: new Set() })), /labels: got Set/],
    [() => call("a", 1, js({ keys: "keys.json" })), /keys: got /],
    [() => failing.submit("undefined", js({ delay: 5000 })), /"delay" is an option of the task.*want task.using/],
    [() => failing.submit("undefined", js({ jobId: "a" })), /want task.using\(\{ requestId:/],
    [() => failing.submit("undefined", js({ lifo: true })), /unknown option "lifo"/],
    [() => new Worker([mail], js({ drainTimeout: "half a minute" })), /drainTimeout: got 'half a minute'/],
    [() => new Worker([mail], js({ concurrency: 4 })), /Worker: unknown option "concurrency": did you mean "slots"/],
    [() => new Worker([js(task)("a", {})]), /has no handler/],
    [() => worker.stop(js(true)), /stop\(\): got true, want an AbortSignal/],
    [() => client.task(1).result(js(5)), /result\(\): options: got 5, want an object/],
    [() => client.task(1).signal("go", 1, js({ requestId: 7 })), /requestId: got 7/],
    [() => client.task(1).signal("go", { done: handler }), /the signal go, at done: a function/],
    [() => client.batch([], js({ onDead: [] })), /batch\(\): unknown option "onDead": want one of /],
    [() => client.schedule("a", "@daily", call("a"), js({ tz: "Asia/Tokyo" })), /did you mean "timeZone"/],
    [() => client.trigger("a", js({ fireTime: "2030-01-01" })), /fireTime: got /],
    [() => new Client(js({ masters: ["a:1"], tokenfile: "t" })), /did you mean "tokenFile"/],
    [() => new Snooze(1, js({ hodl: "queue" })), /unknown option "hodl"/],
    [() => new RetryAfter(js(new Headers())), /delay: got an object/],
    [() => call("b", { users: [{ name: Promise.resolve(1) }] }), /the input of b, at users\[0\].name: .*Promise.*is an await missing/],
    [() => call("b", { at: new Date("soon") }), /at at: an invalid Date/],
    [() => call("b", { sum: [NaN] }), /at sum\[0\]: NaN has no form/],
    ...[/a/, new Error("a"), new ArrayBuffer(1), new Float32Array(1)].map((value): [() => unknown, RegExp] => [() => call("b", [value]), /loses its content/]),
    [() => plain.call({ ids: [1, undefined] }), /at ids\[1\]: undefined would arrive as null/],
    ...[new Map(), new Set(), Buffer.from("a"), new Uint8Array(1), new Money()].map((value): [() => unknown, RegExp] => [
      () => plain.call({ value }),
      new RegExp(`at value: this ${value.constructor.name} would arrive as plain JSON`),
    ]),
  ];
  for (const [mistake, want] of mistakes) {
    await assert.rejects(async () => mistake(), (e) => e instanceof TypeError && want.test(e.message), String(want));
  }
  const fields = new (class {
    id = 7;
  })();
  const input = { at: new Date(0), url: new URL("http://a"), none: undefined, fields, far: runInNewContext("({ a: [1] })") };
  const arrives = { at: "1970-01-01T00:00:00.000Z", url: "http://a/", fields: { id: 7 }, far: { a: [1] } };
  assert.deepEqual(plain.using(js({ uniqueKey: null, queue: undefined, backoff: { type: "fixed", delay: 1000 } })).call(input).input, arrives);
});

test("an integer that a number would round arrives as a bigint", () => {
  const text = '{"a\\"9007199254740993": [9007199254740993, -9007199254740993, 9007199254740991, 0.12345678901234567890]}';
  assert.deepEqual(decode(btoa(text)), { 'a"9007199254740993': [9007199254740993n, -9007199254740993n, 9007199254740991, 0.12345678901234568] });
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

test("other mistakes are errors", async () => {
  const js = (value: unknown): any => value;
  assert.throws(() => call("a", { n: [1n] }), /at n\[0\]: a BigInt has no form in JSON/);
  assert.throws(() => call("a", 1, { maxAttempts: NaN }), /maxAttempts: got NaN/);
  assert.throws(() => call("a", 1, { runAt: js(Date.now()) }), /runAt: got \d+, want a valid Date/);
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
