/** The limits that a worker announces: maxRunning and rate of a definition, and queueSlots. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, client, type KindLimits, task, Worker } from "taskraft";
import { toKindLimit } from "../dist/handler/kind-limits.js";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { all, Mock, until, withoutStreams } from "./mocks.js";
import { MASTER } from "./places.js";

useMaster();

const define = (limits: KindLimits): unknown => task("sync", limits, () => 1);

test("a rate has the spellings of the CLI", () => {
  const rates = { "10/s": [10, "1s"], "100/min": [100, "60s"], "5/2h": [5, "7200s"], " 3 per day": [3, "86400s"], "1000/ms": [1000, "0.001s"] };
  for (const [rate, [tokens, period]] of Object.entries(rates)) {
    assert.deepEqual(toKindLimit("sync", { rate, burst: 2 })?.rate, { tokens, period, burst: 2 }, rate);
  }
});

test("limits are checked where they are given", () => {
  for (const rate of ["10", "10/1000", "0/s", "1.5/s", "10/month", "1/25h", "1/us", "1001/ms", "", 10]) {
    assert.throws(() => define({ rate } as never), /task\("sync"\): rate: got .*, want text such as "10\/s"/, String(rate));
  }
  for (const maxRunning of [0, 1.5, 1_000_001]) {
    assert.throws(() => define({ maxRunning }), /maxRunning: got .*, want an integer from 1 to 1,000,000/);
  }
  assert.throws(() => define({ burst: 5 }), /burst requires the option rate/);
  assert.throws(() => define({ limiter: { max: 10 } } as never), /use task\(kind, \{ rate/);
  const sync = task("sync", () => 1);
  assert.throws(() => sync.using({ maxRunning: 1 } as never), /"maxRunning": it belongs to the definition/);
  assert.throws(() => new Worker([sync], { queueSlots: { video: 2 } }), /does not serve the queue "video": want default/);
  assert.throws(() => new Worker([sync], { queueSlots: { default: 0 } }), /queueSlots: got .*, want queue names with 1 to 4096 slots/);
});

test("a worker with limits asks for no task while the feature level is unknown", async (t) => {
  const mock = await Mock.open(() => [200, {}]);
  t.after(() => mock.close());
  const forbidden = new Client({ masters: [mock.address] });
  await forbidden.masters.get("/v1/queues");
  mock.status = [403, { reason: "NO_RIGHT", detail: "no status" }];
  const worker = serve(t, [flow(() => 1, { maxRunning: 1 })], { client: forbidden }).on("error", () => undefined);
  await assert.rejects(worker.done, { reason: "NO_RIGHT" });
  assert.deepEqual(mock.requests.filter(({ path }) => path.endsWith(":poll")), []);
});

test("maxRunning holds across a streaming and a polling worker", async (t) => {
  const gate = Promise.withResolvers<void>();
  let running = 0;
  let most = 0;
  const limited = flow(async () => {
    most = Math.max(most, ++running);
    await gate.promise;
    running--;
  }, { maxRunning: 3, rate: "6000/min", burst: 5 });
  const proxy = await withoutStreams(`127.0.0.1:${MASTER + 2}`);
  serve(t, [limited], { id: "streaming", slots: 2 });
  serve(t, [limited], { id: "polling", slots: 2, client: new Client({ masters: [proxy.address] }) });
  t.after(() => proxy.close());
  const sent = await client().submitMany(Array.from({ length: 8 }, () => limited.call()));
  await until(async () => running >= 3 && (await sent[7]!.get()).heldBy === "kind_concurrency", "the limit");

  const rate = { tokens: 6000, period: 60, burst: 5 };
  const workers = (await all(client().workers.list())).filter(({ workerId }) => ["streaming", "polling"].includes(workerId));
  const limit = { kind: limited.kind, maxRunning: 3, rate };
  assert.deepEqual(workers.map(({ limits }) => limits), [[limit], [limit]]);
  const [stats] = (await client().queues.kinds({ queue: limited.options.queue })).kinds;
  assert.deepEqual([stats?.ready, stats?.maxRunning, stats?.rateLimit, stats?.heldBy], [5, 3, rate, "kind_concurrency"]);
  gate.resolve();
  await Promise.all(sent.map((one) => one.result(PATIENCE)));
  assert.equal(most, 3);
});

test("queueSlots leaves the other slots to other queues", async (t) => {
  const gate = Promise.withResolvers<void>();
  const video = flow(() => gate.promise);
  const mail = flow(() => "sent");
  const videos = await client().submitMany([video.call(), video.call(), video.call()]);
  serve(t, [video, mail], { slots: 3, queueSlots: { [video.options.queue!]: 2 } });
  assert.equal(await mail.run(undefined, PATIENCE), "sent");
  assert.deepEqual(await Promise.all(videos.map(async (one) => (await one.get()).state)), ["RUNNING", "RUNNING", "READY"]);
  gate.resolve();
  await Promise.all(videos.map((one) => one.result(PATIENCE)));
});
