// A worker and a producer behind a faulty proxy. Each line of input starts a round: see proxy_faults_test.go.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

import { Client, fromEnvironment, task, Worker } from "../../../sdk/typescript/dist/index.js";

const nap = task("nap", { queue: process.env.QUEUE, maxAttempts: 1 }, (seconds) => setTimeout(1000 * seconds, seconds));
const client = new Client({ ...fromEnvironment(), timeout: Number(process.env.PATIENCE) });

async function quick(i, timeout) {
  await setTimeout(200 * i);
  const submitted = await client.submit(nap.using({ timeout }).call(0));
  assert.equal(await submitted.result(), 0);
}

async function last(iterable, isLast = () => false) {
  let item;
  for await (item of iterable) {
    if (isLast(item)) {
      break;
    }
  }
  return item;
}

async function longWaits(slow) {
  const batch = await client.batch([nap.call(slow)]);
  const [submitted] = batch.tasks;
  const events = client.events({ task: submitted.id });
  const [update, value] = await Promise.all([
    last(submitted.follow()),
    last(submitted.watchValue("never")),
    last(events, (event) => event.type === "completed"),
    submitted.result(),
    batch.wait(),
  ]);
  assert.deepEqual([update.done, value], [true, undefined]);
}

const worker = new Worker([nap], { slots: 16 });
for await (const line of createInterface({ input: process.stdin })) {
  const [count, timeout, slow] = line.split(" ").map(Number);
  await Promise.all([longWaits(slow), ...Array.from({ length: count }, (_, i) => quick(i, timeout))]);
  console.log("done");
}
await worker.stop();
