/** A small program, to be run by whatever runs JavaScript: it submits tasks and handles them. */

import { Client, fromEnvironment, task, Worker } from "taskraft";

const client = new Client({ ...fromEnvironment(), timeout: 5 });
const next = task("next", { queue: "hello" }, async (n: number, { step, sleep, waitSignal }) => {
  const more = await step("add", async () => n + 1);
  void (async () => waitSignal("left behind", { timeout: 0.001 }))();
  await Promise.all([sleep("nap", 0.05), new Promise((resolve) => setTimeout(resolve, 10)).then(() => step("after I/O", () => 0))]);
  return more;
});
const late = task("late", { queue: "hello" }, (_: undefined, { waitSignal }) =>
  Promise.race([waitSignal("never"), new Promise((resolve) => setTimeout(resolve, 100))]),
);
const first = await client.submit(next.call(1));
const worker = new Worker([next], { client });
const others = await client.submitMany([2, 3].map((n) => next.call(n)));
const results = await Promise.all([first, ...others].map((task) => task.result({ timeout: 30 })));
await worker.stop();
const forgetful = new Worker([late], { client, maxKept: 0 });
await (await client.submit(late.call())).result({ timeout: 30 });
await forgetful.stop();
console.log(`results ${results}`);
