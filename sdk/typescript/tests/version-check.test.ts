/** A client reads the master's status once, and rejects masters and clusters below the oldest feature level. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { call, Client, NoMaster, task, Worker } from "taskraft";
import { Mock, type Said, until } from "./mocks.js";

const OLD: Said = [200, { name: "n2", version: "0.6", feature_level: 6, newest_feature_level: 6 }];
const CURRENT: Said = [200, { feature_level: 7, newest_feature_level: 7 }];
const TOO_OLD = {
  name: "Refused",
  reason: "LEVEL_REFUSED",
  detail: "master n2 runs version 0.6, which is too old for this SDK: upgrade the masters first (docs/operate/upgrade.md)",
};
const NOT_FINALIZED = { reason: "LEVEL_REFUSED", detail: "the cluster is at feature level 6, and this SDK needs level 7: run taskraft cluster finalize" };
const nothing = task("nothing", () => undefined);

async function open(t: TestContext, status: Said): Promise<[Mock, Client]> {
  const master = await Mock.open((_, { path }) => (path.endsWith(":poll") ? new Promise<Said>(() => undefined) : [200, { id: "7" }]));
  master.status = status;
  t.after(() => master.close());
  return [master, new Client({ masters: [master.address] })];
}

function startWorker(t: TestContext, client: Client): Worker {
  const worker = new Worker([nothing], { client, log: () => undefined }).on("error", () => undefined);
  t.after(() => worker.stop().catch(() => undefined));
  return worker;
}

const hasPolled = ({ requests }: Mock): boolean => requests.some(({ path }) => path.endsWith(":poll"));

test("concurrent and later calls share one request for the status", async (t) => {
  const [master, client] = await open(t, CURRENT);
  await Promise.all(Array.from({ length: 20 }, () => client.masters.get("/v1/tasks/7")));
  await client.submit(call("a"));
  assert.deepEqual([master.statusReads, master.requests.length], [1, 21]);
});

test("a worker learns the cluster's level from the same request", async (t) => {
  const [master, client] = await open(t, [200, { feature_level: 8, newest_feature_level: 8 }]);
  startWorker(t, client);
  await until(() => hasPolled(master), "a poll");
  assert.equal(master.statusReads, 1);
});

test("an old master gets no call until it is upgraded", async (t) => {
  const [master, client] = await open(t, OLD);
  await Promise.all(Array.from({ length: 20 }, () => assert.rejects(client.submit(call("a")), TOO_OLD)));
  assert.equal(master.statusReads, 1);
  await assert.rejects(client.task(7).result(), TOO_OLD);
  await assert.rejects(startWorker(t, client).done, TOO_OLD);
  assert.deepEqual(master.requests, []);
  master.status = CURRENT;
  assert.equal((await client.submit(call("a"))).id, 7);
});

test("a call that gives up during the check has had no effect, and leaves the request to the others", async (t) => {
  const [master, client] = await open(t, CURRENT);
  let wake = (): void => undefined;
  master.awake = new Promise<void>((resolve) => (wake = resolve));
  const impatient = client.masters.change("POST", "/v1/impatient", {}, { timeout: 0.1 });
  const patient = client.masters.change("POST", "/v1/patient", {});
  await assert.rejects(impatient, (e) => e instanceof NoMaster && !e.maybe);
  wake();
  await patient;
  assert.deepEqual(master.requests.map(({ path }) => path), ["/v1/patient"]);
});

test("a proxy's outage does not skip the check", async (t) => {
  const [master, client] = await open(t, [502, {}]);
  await assert.rejects(client.submit(call("a"), { timeout: 0.2 }), (e) => e instanceof NoMaster && !e.maybe);
  master.status = OLD;
  await assert.rejects(client.submit(call("a")), TOO_OLD);
  assert.deepEqual(master.requests, []);
});

test("calls pass a proxy that blocks the status", async (t) => {
  const [master, client] = await open(t, [403, {}]);
  await client.submit(call("a"));
  await client.submit(call("a"));
  assert.deepEqual([master.statusReads, master.requests.length], [1, 2]);
});

test("a worker stops if the leader is at a lower level, and waits while a follower is", async (t) => {
  for (const leaderLevel of [6, 7]) {
    const [master, client] = await open(t, [200, { feature_level: 6, newest_feature_level: 7 }]);
    const worker = startWorker(t, client);
    await until(() => master.statusReads > 2, "further requests for the status");
    assert.ok(!hasPolled(master));
    master.status = [200, { serving: true, feature_level: leaderLevel, newest_feature_level: 7 }];
    if (leaderLevel === 6) {
      await assert.rejects(worker.done, NOT_FINALIZED);
      assert.ok(!hasPolled(master));
    } else {
      await until(() => hasPolled(master), "a poll");
    }
    await worker.stop().catch(() => undefined);
  }
});
