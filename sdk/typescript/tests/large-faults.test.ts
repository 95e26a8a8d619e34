/** Large values when the leader dies, limits are reached, or a token lacks rights. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { call, type Client, connect, type Settings, task } from "taskraft";
import { Master } from "taskraft/testing";
import { Cluster } from "./cluster.js";
import { appenders, collect, effects, MIB, produce, range, same, shout, text, upper, working } from "./large.js";
import { all, Mock, until } from "./mocks.js";
import { MASTER, SECURE, TASKRAFT } from "./places.js";
import { SecureMaster } from "./secure.js";

/** Connects with a worker, which stops before the servers do. */
function use(t: TestContext, servers: { close(): Promise<void> }, settings: Settings): Client {
  const client = connect(settings);
  working(t, appenders);
  t.after(() => servers.close());
  return client;
}

async function single(t: TestContext): Promise<Client> {
  const master = await Master.open({ program: TASKRAFT, port: MASTER });
  return use(t, master, { masters: [master.http] });
}

test("transfers survive the leader", async (t) => {
  const cluster = await Cluster.open();
  const client = use(t, cluster, { masters: cluster.http });
  const values = range(4).map((i) => text(8 * MIB, i));
  const results = Promise.all([collect.run({ count: 6, size: 8 * MIB }), ...values.map((value) => shout.run(value))]);
  for (const step of [0, 4]) {
    const leader = await cluster.leader();
    await until(() => effects.includes(step), "a step's upload begins", 120);
    await cluster.kill(leader);
    await cluster.start(leader);
  }
  same(await results, [true, ...values.map(upper)]);
  assert.deepEqual([effects, (await all(client.tasks.list())).length], [range(6), 5]);
});

test("a full queue rejects only its producers", async (t) => {
  const client = await single(t);
  assert.equal(await client.admin.setBlobBytes(32 * MIB), 32 * MIB);
  // It uploads nothing, so the next call has all the room.
  await assert.rejects(client.batch(range(3).map((i) => call("idle", text(11 * MIB, i)))), /together/);
  await client.submitMany(range(2).map((i) => call("idle", text(16 * MIB, i))));
  for (const size of [MIB, 5 * MIB]) {
    await assert.rejects(client.submitMany([call("idle", text(size))]), { reason: "BLOBS_FULL" });
  }
  same(await shout.run(text(MIB)), upper(text(MIB)));
  const results = Promise.all([collect.run({ count: 1, size: 9 * MIB }), produce.run(9 * MIB), produce.run(10 * MIB)]);
  same(await results, [true, text(9 * MIB), text(10 * MIB)]);
  assert.equal(effects.length, 3);
});

test("uploads outwait the timeout", async (t) => {
  const master = await Master.open({ program: TASKRAFT, port: MASTER });
  let firstUpload = 0;
  // It has no room for 4 s, and shows the worker a timeout of 3 s, as if the master had extended each attempt.
  const proxy = await Mock.open(async (_, { method, path, headers, body }) => {
    if (path.startsWith("/v1/blobs?")) {
      firstUpload ||= Date.now();
      if (Date.now() < firstUpload + 4000) {
        return [429, { reason: "DISK_LOW" }];
      }
    }
    const sent = { "Content-Type": String(headers["content-type"]), "Taskraft-Blobs": "1" };
    const answer = await fetch(`http://${master.http}${path}`, { method, headers: sent, body: body || null }).catch(() => undefined);
    return answer && [answer.status, JSON.parse((await answer.text()).replaceAll(/"timeout":"[^"]*"/g, '"timeout":"3s"'))];
  });
  const options = { queue: "large", maxAttempts: 1 };
  const large = task("large result", options, () => text(100_000));
  const step = task("large step", options, async (_: null, attempt) => (await attempt.step("large", () => text(100_000))).length);
  connect({ masters: [proxy.address] });
  working(t, [large, step]);
  t.after(() => proxy.close());
  t.after(() => master.close());
  const ids = await Promise.all([large.submit(undefined), step.submit(null)]);
  const ended = async (): Promise<string[]> => {
    const records = await Promise.all(ids.map(async ({ id }) => (await fetch(`http://${master.http}/v1/tasks/${id}`, { headers: { "Taskraft-Blobs": "1" } })).json()));
    return records.map((record: any) => record.state).filter((state) => state === "SUCCEEDED" || state === "DEAD");
  };
  await until(async () => (await ended()).length === 2, "the tasks finish");
  assert.deepEqual([await ended(), firstUpload > 0], [["SUCCEEDED", "SUCCEEDED"], true]);
});

test("the limit of a workflow", async (t) => {
  await single(t);
  await assert.rejects(collect.run({ count: 5, size: 16 * MIB }), /"4" was not started.*64 MiB/);
  assert.deepEqual(effects, range(4));
});

test("a token transfers the values of its queue only", async (t) => {
  const secure = await SecureMaster.open(SECURE);
  const client = use(t, secure, { masters: [secure.address], token: secure.token("app", "submit:large", "work:large") });
  const value = text(2 * MIB);
  const first = await shout.submit(value);
  same(await appenders[0]!.using({ after: [first.id] }).run({ value, again: true }), upper(value).repeat(3));
  for (const size of [MIB, 5 * MIB]) {
    await assert.rejects(client.batch([call("idle", text(size), { queue: "other" })]), { status: 403 });
  }
});

test("damaged bytes are no result", async (t) => {
  const client = await single(t);
  const sent = await produce.submit(100_000);
  await sent.result();
  t.mock.method(client.masters as any, "transfer", async () => Buffer.from(JSON.stringify(text(100_000, "b"))));
  await assert.rejects(sent.result(), /another digest/);
});
