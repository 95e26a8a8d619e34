/** The output of handlers: buffering, storing, reading and searching it. */

import assert from "node:assert/strict";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test, type TestContext } from "node:test";

import { type Client, connect, type Output, Refused, RetryAfter, type Submitted, task, Worker } from "taskraft";
import { Cluster } from "./cluster.js";
import { all, until } from "./mocks.js";
import { block, inProcess, inThread, onLoop } from "./printers.js";

const complete = onLoop.using({ completeOutput: true });
const failing = task("print-and-fail", { maxAttempts: 2 }, (_: undefined, { write, writeError, number }) => {
  write(`attempt ${number}\n`);
  writeError("No such host\n");
  throw new RetryAfter(0.001);
});
let cluster: Cluster;
let client: Client;

before(async () => {
  cluster = await Cluster.open();
  client = connect({ masters: cluster.http });
});
after(() => cluster.close());

function startWorker(t: TestContext): Worker {
  const worker = new Worker([onLoop, inThread, inProcess, failing], { ttl: 60, drainTimeout: 0, log: () => undefined });
  t.after(() => worker.stop());
  return worker;
}

/** Has WriteOutput fail, and counts its requests. */
function refuseOutput(t: TestContext, status: number): { status: number; requests: number } {
  const refusal = { status, requests: 0 };
  const call = client.masters.call.bind(client.masters);
  t.mock.method(client.masters, "call", (...args: Parameters<typeof call>) => {
    if (!args[1].endsWith(":output")) {
      return call(...args);
    }
    refusal.requests++;
    return Promise.reject(new Refused(refusal.status, { reason: "MOCKED", detail: "not here" }));
  });
  return refusal;
}

const textOf = (pieces: Output[], only?: string): string => pieces.map(({ stream, text }) => (stream === (only ?? stream) ? text : "")).join("");
const blocks = (length: number): string[] => Array.from({ length }, (_, n) => block(n));

async function assertWhole(sent: Submitted<unknown>, count: number): Promise<void> {
  await sent.result({ timeout: 120 });
  const pieces = await all(sent.output({ complete: true }));
  for (const stream of ["stdout", "stderr"]) {
    const want = blocks(count).filter((_, n) => (n % 3 === 0) === (stream === "stderr"));
    assert.ok(textOf(pieces, stream) === want.join(""), `${stream} of task ${sent.id}`);
  }
}

test("attempts are read and searched", async (t) => {
  startWorker(t);
  const sent = await failing.submit(undefined);
  await assert.rejects(sent.result(), { name: "TaskDead" });
  assert.equal(textOf(await all(sent.output()), "stdout"), "attempt 1\nattempt 2\n");
  assert.equal(textOf(await all(sent.output({ attempt: 2 }))), "attempt 2\nNo such host\n");
  await until(async () => (await all(client.tasks.searchOutput("no SUCH", "", { ignoreCase: true }))).length === 2, "both lines");
  assert.deepEqual(await all(client.tasks.searchOutput("attempt 2")), [{ task: sent.id, attempt: 2, stream: "stdout", text: "attempt 2" }]);
  assert.deepEqual(await all(client.tasks.searchOutput("attempt 2", "queue=another")), []);
});

test("ordinary output keeps its beginning and end", async (t) => {
  startWorker(t);
  await assertWhole(await inThread.submit({ count: 15 }), 15);
  const sent = await onLoop.submit({ count: 100 });
  await sent.result();
  const pieces = await all(sent.output());
  assert.ok(textOf(pieces).startsWith(blocks(20).join("")) && textOf(pieces).endsWith(block(99)));
  assert.equal(pieces.reduce((sum, { data, dropped }) => sum + data.length + dropped, 0), 5e6);
  await assert.rejects(all(sent.output({ complete: true })), /OutputIncomplete.*of 5000000 bytes are missing/);
});

test("there is no success without the output", async (t) => {
  const worker = startWorker(t);
  const refusal = refuseOutput(t, 413);
  await assert.rejects(complete.run({ count: 100, drains: true }), /refused the output: not here/);
  Object.assign(refusal, { status: 500, requests: 0 });
  const tasks = [await complete.submit({ count: 1 }), await complete.submit({ count: 100, drains: true })]; // one returns, and one waits
  await until(async () => refusal.requests > 2 && (await client.tasks.count("state=RUNNING")) === 2, "retries");
  await worker.stop();
  for (const sent of tasks) {
    assert.equal((await sent.record()).ended.at(-1).cause, "released");
    await sent.cancel();
  }
});

test("a handler that drains needs no temporary file, and one that does not fails without it", async (t) => {
  startWorker(t);
  const directory = tmpdir();
  process.env.TMPDIR = join(directory, "missing");
  t.after(() => (process.env.TMPDIR = directory));
  for (const printer of [complete, inProcess.using({ completeOutput: true })]) {
    await assertWhole(await printer.submit({ count: 100, drains: true }), 100);
    const sent = await printer.submit({ count: 100 });
    await assert.rejects(sent.result(), /cannot buffer the output.*ENOENT/);
    await assert.rejects(all(sent.output({ complete: true })), /of 5000000 bytes are missing/);
  }
});

test("complete output survives the leader", async (t) => {
  startWorker(t);
  const gate = join(mkdtempSync(join(tmpdir(), "taskraft-output-")), "gate");
  const tasks = await Promise.all([onLoop, inThread, inProcess].map((one) => one.using({ completeOutput: true }).submit({ count: 160, gate })));
  for (const sent of tasks) {
    await until(async () => !(await sent.output().next()).done, "the first output");
  }
  await cluster.kill(await cluster.leader());
  writeFileSync(gate, "");
  for (const sent of tasks) {
    await assertWhole(sent, 160);
  }
});
