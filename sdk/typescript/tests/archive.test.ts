/** Tasks and results that retention has removed, or would remove. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { type Client, connect, task, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { all } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";

const shout = task("shout", { queue: "archive" }, (text: string) => text.toUpperCase());

let master: Master;
let client: Client;
let worker: Worker;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
  worker = new Worker([shout], { log: () => undefined });
});
after(async () => {
  await worker.stop();
  await master.close();
});

const ids = async (filter: string): Promise<number[]> => (await all(client.tasks.list(filter))).map(({ id }) => id);

test("archived tasks are found, retried and deleted", async () => {
  await client.queues.update("archive", { retainCount: 0, archive: "all" });
  const first = await shout.using({ delay: 3600 }).submit("ada@example.org");
  await first.cancel();
  assert.equal((await first.get()).archived, true);
  assert.deepEqual(await ids("text=ADA@ archived=true"), [first.id]);
  assert.equal((await first.retry({ changes: { keepStart: false } })).id, first.id);
  assert.equal(await client.task(first.id, shout).result(), "ADA@EXAMPLE.ORG");
  const second = await shout.submit("ada@example.org");
  await second.result();
  await first.delete();
  assert.deepEqual(await ids("text=ada@"), [second.id]);
  await client.admin.setArchive("off");
  await client.admin.setArchive("1d");
  assert.deepEqual(await ids("text=ada@"), []);
});

for (const [archive, options] of [["all", {}], ["none", { keepResults: "1h" }]] as const) {
  test(`a batch has every result when the queue archives ${archive}`, async () => {
    await client.queues.update("archive", { retainCount: 0, archive });
    const batch = await client.batch(["a", "b", "c"].map((text) => shout.call(text)), options);
    await batch.wait();
    assert.deepEqual(new Set((await all(batch.results())).map((end) => end.get())), new Set("ABC"));
  });
}

test("a change counts the dead letters that it deletes", async () => {
  await (await shout.using({ queue: "shrunk" }).submit("a")).kill();
  await client.queues.pause("shrunk");
  assert.equal((await client.queues.resume("shrunk", { dryRun: true })).paused, true);
  for (const dryRun of [true, false]) {
    assert.equal((await client.queues.update("shrunk", { retainDeadCount: 0 }, { dryRun })).deadLettersDeleted, 1);
  }
});

test("a change that shortens retention emits a warning", async (t) => {
  const emitted = t.mock.method(process, "emitWarning", () => {});
  assert.deepEqual((await client.queues.update("forgetful", { retain: "90d" })).warnings, []);
  const { warnings } = await client.queues.update("forgetful", { retain: "1h" });
  assert.match(String(warnings[0]), /for 1h instead of 90d/);
  await client.admin.setRetention(1, { dryRun: true });
  const texts = emitted.mock.calls.map((call) => call.arguments[0]);
  assert.deepEqual(texts.slice(0, -1), warnings);
  assert.match(String(texts.at(-1)), /the lower limit/);
});
