/** Queues in several clusters: case 21 of sdk/conformance.md, and the file that says where they are. */

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { test, type TestContext } from "node:test";

import { call, Client, fromEnvironment, type Submitted, task, TaskCancelled, TaskDead, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { Clusters } from "../dist/client/clusters.js";
import { PAIR, REPOSITORY, TASKRAFT } from "./places.js";

const directory = mkdtempSync(join(tmpdir(), "taskraft-clusters-"));
const file = join(directory, "clusters.json");

test("all SDKs read the file alike", () => {
  const cases = JSON.parse(readFileSync(`${REPOSITORY}sdk/testdata/clustermap.json`, "utf8"));
  writeFileSync(file, JSON.stringify(cases.map));
  const found = Clusters.read(file);
  assert.deepEqual(found.settings.get("main"), {
    masters: ["127.0.0.1:7402"],
    tokenFile: join(directory, "main.token"),
    caFile: "",
    certFile: "",
  });
  for (const [queue, places] of Object.entries(cases.places)) {
    assert.deepEqual(found.places(queue), places, queue);
  }
  const missing = '{"clusters": {"a": {"masters": ["a:1"]}}, "queues": {"*": "a"}}';
  for (const [text, why] of [["clusters:", "is no JSON: "], [missing, "clusters.a.http: missing"], ...cases.errors]) {
    writeFileSync(file, text);
    assert.throws(() => Clusters.read(file), (e: Error) => e.message.startsWith(`${file}: ${why}`), `${text}: ${why}`);
  }
});

test("one variable names the file", () => {
  assert.deepEqual(fromEnvironment({ TASKRAFT_CLUSTERS: "c.json" }), { masters: [], clusters: "c.json" });
  const both = { TASKRAFT_CLUSTERS: "c.json", TASKRAFT_HTTP: "127.0.0.1:7402" };
  assert.throws(() => fromEnvironment(both), /TASKRAFT_HTTP and TASKRAFT_CLUSTERS are set/);
});

/** Starts two clusters of one master. */
async function pair(t: TestContext): Promise<[Master, Master]> {
  const masters: Master[] = [];
  t.after(() => Promise.all(masters.map((master) => master.close())));
  for (const port of [PAIR, PAIR + 3]) {
    masters.push(await Master.open({ program: TASKRAFT, port }));
  }
  return masters as [Master, Master];
}

test("21: a queue moves to another cluster while its tasks run", async (t) => {
  const [old, young] = await pair(t);
  const place = (...moving: string[]): Client => {
    const clusters = { old: { http: [old.http] }, new: { http: [young.http] } };
    writeFileSync(file, JSON.stringify({ clusters, queues: { moving, "*": "old" } }));
    return new Client({ clusters: file });
  };
  let running = 0;
  let most = 0;
  const square = task("square", { queue: "moving" }, async (n: number, { cluster }) => {
    most = Math.max(most, ++running);
    await setTimeout(5);
    running--;
    return { n: n * n, cluster };
  });
  const hold = task("hold", { queue: "moving" }, (_: undefined, { waitSignal }) => waitSignal<string>("go"));
  const numbers = Array.from({ length: 40 }, (_, n) => n);

  const before = place("old", "new");
  const submitted = await before.submitMany(numbers.map((n) => square.call(n)));
  const after = place("new", "old");
  submitted.push(...(await after.submitMany(numbers.map((n) => square.call(n)))));
  const worker = new Worker([square, hold], { client: before, slots: 3, log: () => undefined });
  t.after(() => worker.stop());
  const got = await Promise.all(submitted.map((one) => one.result({ timeout: 60 })));
  const want = ["old", "new"].flatMap((cluster) => numbers.map((n) => ({ n: n * n, cluster })));
  assert.deepEqual(got, want);
  assert.deepEqual(submitted.map((one) => one.cluster), want.map(({ cluster }) => cluster));
  assert.ok(most <= 3, `${most} handlers ran at once in 3 slots`);

  const held: Submitted<string>[] = [await before.submit(hold.call(undefined)), await after.submit(hold.call(undefined))];
  await held[1]!.signal("go", "on");
  assert.equal(await held[1]!.result({ timeout: 30 }), "on");
  assert.equal(await held[0]!.cancel("not needed"), true);
  await assert.rejects(held[0]!.result({ timeout: 30 }), TaskCancelled);

  const other = call("other", undefined, { queue: "other" });
  await assert.rejects(after.batch<unknown>([other, square.call(1)]), /call 1, queue moving/);
  const child = call("other", undefined, { queue: "other", after: [held[1]!] });
  await assert.rejects(after.submit(child), /is in cluster new, and what waits for it in old/);
  await assert.rejects(after.cluster("new").submit(other), /this client is for new/);
  await assert.rejects(after.signal(1, "go"), /there are several clusters/);
  assert.throws(() => after.cluster("none"), /there is no cluster "none"/);
});

test("a request id is found in the clusters of its queue, and a followUp stays in its cluster", async (t) => {
  const [old, young] = await pair(t);
  const clusters = { old: { http: [old.http] }, new: { http: [young.http] } };
  writeFileSync(file, JSON.stringify({ clusters, queues: { moving: ["new", "old"], "*": "old" } }));
  const client = new Client({ clusters: file });
  const move = task("move", { queue: "moving" }, () => 1);
  await old.client.submit(move.using({ requestId: "earlier" }).call());
  await client.submit(move.using({ requestId: "later" }).call());
  assert.equal((await client.byRequestId("earlier", { task: move })).cluster, "old");
  assert.equal((await client.byRequestId("later", { queue: "moving" })).cluster, "new");
  await assert.rejects(client.byRequestId("never", { task: move }), { reason: "TASK_NOT_FOUND" });
  await assert.rejects(client.byRequestId("later"), /there are several clusters/);
  await assert.rejects(client.submit(move.using({ followUp: [call("other")] }).call()), /queue default is in cluster old/);
});

test("a task that is called stays in the cluster of the caller", async (t) => {
  const [one, two] = await pair(t);
  const clusters = { one: { http: [one.http] }, two: { http: [two.http] } };
  writeFileSync(file, JSON.stringify({ clusters, queues: { far: "two", "*": "one" } }));
  const client = new Client({ clusters: file });
  const far = task("far", { queue: "far" }, () => 1);
  const parent = task("parent", { maxAttempts: 1 }, (_: undefined, { callTask }) => callTask("far", far.call(undefined)));
  const worker = new Worker([far, parent], { client, log: () => undefined });
  t.after(() => worker.stop());
  const dead = (e: Error): boolean => e instanceof TaskDead && e.message.includes("queue far is in cluster two");
  await assert.rejects((await client.submit(parent.call(undefined))).result({ timeout: 30 }), dead);
  assert.equal(await (await client.submit(far.call(undefined))).result({ timeout: 30 }), 1);
});
