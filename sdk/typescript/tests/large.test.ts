/** Large payloads, results and step results, on every path into and out of a real master. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { call, type Client, connect, Keys, outboxInsert, Refused, task } from "taskraft";
import { inline, Master } from "taskraft/testing";
import { appenders, collect, effect, effects, KIB, MIB, produce, range, same, shout, text, upper, working } from "./large.js";
import { all, until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";
import { project } from "./projects.js";

const LARGE = text(64 * KIB + 1);
let master: Master;
let client: Client;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
});
after(() => master.close());

test("a payload and a result", async (t) => {
  working(t);
  for (const size of [64 * KIB, 64 * KIB + 1, 16 * MIB]) {
    const sent = await shout.submit(text(size));
    same(await sent.result(), upper(text(size)));
    const { input, value, spec, resultBlob } = await sent.get();
    same([input, value], [text(size), upper(text(size))]);
    assert.deepEqual([spec.payloadBlob, resultBlob].map(Boolean), [size > 64 * KIB, size > 64 * KIB]);
  }
});

test("every way to submit and read", async (t) => {
  working(t);
  const values = [LARGE, "small", text(200 * KIB, "b"), LARGE];
  const [calls, want] = [values.map((value) => shout.using({ labels: { way: "all" } }).call(value)), values.map(upper)];
  same(await Promise.all(values.map((value) => shout.run(value))), want);
  same(await Promise.all((await client.submitMany(calls)).map((sent) => sent.result())), want);
  same((await all((await client.batch(calls)).results())).sort((a, b) => a.place - b.place).map((end) => end.get()), want);
  const listed = (await all(client.tasks.list("label.way=all", { full: true }))).reverse();
  same(listed.map(({ input, value }) => [input, value]), [...values, ...values].map((value) => [value, upper(value)]));
  const started = await client.signalWithStart(shout.using({ uniqueKey: "large" }).call(text(99_000)), "go");
  same((await all(started.follow())).at(-1)!.task!.value, upper(text(99_000)));
  same((await (await client.broadcast(produce.call(64 * KIB + 1))).answers()).map(({ value }) => value), [LARGE]);
  const later = await shout.using({ delay: 3600 }).submit("small");
  await later.cancel();
  await later.retry({ payload: shout.call(text(98_000)), changes: { keepStart: false } });
  same(await later.result(), upper(text(98_000)));
});

test("rejections and duplicates cost no upload", async () => {
  const first = await client.submit(call("idle", 0, { uniqueKey: "once" }));
  const [{ blobs }, value] = [await client.admin.status(), text(5 * MIB)];
  assert.equal((await client.submit(call("idle", value, { uniqueKey: "once" }))).id, first.id);
  await assert.rejects(client.submit(call("idle", value, { priority: 999 })), /priority/);
  await assert.rejects(client.submitMany([shout.call(value), shout.call(text(16 * MIB + 1))]), /got 16777217 bytes, want at most 16777216/);
  assert.ok((await client.admin.status()).blobs!.used <= blobs!.used);
});

test("payloads that cannot be blobs", async () => {
  const limit = /at most 65536|(larger|longer) than \d/;
  for (const size of [64 * KIB + 1, MIB, 5 * MIB]) {
    const large = shout.call(text(size));
    await assert.rejects(client.schedule("large", "@daily", large), limit);
    await assert.rejects(client.broadcast(large), limit);
    await assert.rejects(client.submit(call("idle", 0, { onSuccess: [large] })), limit);
    await assert.rejects(client.batch([call("idle")], { followUp: [large] }), limit);
    await assert.rejects((await client.submit(call("idle"))).signal("go", text(size)), limit);
  }
});

test("a removed value does not look empty", async (t) => {
  working(t, [], { queues: { brief: 1 } });
  await client.queues.update("brief", { retainCount: 0, archive: "all" });
  const sent = await shout.using({ queue: "brief" }).submit(text(97_000));
  await until(async () => (await sent.get()).archived, "the task is archived");
  assert.ok((await sent.get()).input === text(97_000));
  // The archive has removed it for room.
  t.mock.method(client.masters as any, "transfer", () => Promise.reject(new Refused(404, { reason: "BLOB_GONE" })));
  const info = await sent.get();
  assert.match(JSON.stringify(info), /SUCCEEDED/);
  for (const read of [() => info.input, () => info.spec.payload]) {
    assert.throws(read, { reason: "BLOB_GONE" });
  }
  assert.throws(() => info.value, /retention/);
  await assert.rejects(sent.result(), /retention/);
});

test("a restricted result does not look empty", async (t) => {
  t.mock.method((client.masters as any).watcher, "wait", async () => ({ id: "1", state: "SUCCEEDED", result_restricted: true }));
  await assert.rejects((await client.submit(call("idle"))).result(), { reason: "NO_RIGHT" });
});

test("inputs, children and a restart, also in isolates", async (t) => {
  working(t, appenders);
  const first = await shout.submit(LARGE);
  for (const append of appenders) {
    same(await append.using({ after: [first.id] }).run({ value: LARGE, again: true }), upper(LARGE).repeat(3));
  }
});

test("a long history", async (t) => {
  working(t);
  for (const parallel of [false, true]) {
    assert.ok(await collect.run({ count: 42, size: 50_000, parallel }));
    assert.deepEqual(effects.splice(0), range(42));
  }
});

test("steps keep their order, and children their limit", async (t) => {
  const both = task("both", { queue: "large" }, async (_: void, { step, callTask }) => {
    await Promise.all([step("large", () => text(4 * MIB)), step("small", () => text(10))]);
    await callTask("too large", shout.call(text(16 * MIB + 1)));
  });
  working(t, [both]);
  const sent = await both.submit();
  await assert.rejects(sent.result(), /DEAD.*at most 16777216/);
  assert.deepEqual((await sent.get()).steps.map(({ name, result }) => [name, result.length]), [["large", 4 * MIB], ["small", 10]]);
});

test("children that wait for room", async (t) => {
  const values = range(6).map((i) => text(90_000, i));
  const parent = task("parent", { queue: "large" }, (_: void, { fanOut }) => fanOut("all", values.map((one) => shout.using({ queue: "narrow" }).call(one))));
  await client.queues.update("narrow", { maxBytes: 200_000 });
  working(t, [parent], { queues: { large: 1, narrow: 1 } });
  same(await parent.run(), values.map(upper));
});

for (const [size, maxKept] of [[64 * KIB, 0], [16 * MIB, 10]] as const) {
  test(`a sealed workflow of ${size} bytes, with ${maxKept} kept handlers`, async (t) => {
    const file = join(project(t, {}), "keys");
    execFileSync(TASKRAFT, ["key", "sealing", file], { stdio: "pipe" });
    const options = { queue: "large", keys: Keys.read(file) };
    const child = task("secret-child", options, upper);
    let runs = 0;
    let stored: Uint8Array = Buffer.alloc(0);
    const secret = task("secret", options, async (value: string, { task: id, step, fanOut }) => {
      runs++;
      same(await step("make", () => effect(size, "s")), text(size, "s"));
      // The children start in a report, and ahead of it.
      for (const values of [1, 4].map((count) => range(count).map((i) => text(90_000, i)))) {
        same(await fanOut(String(values.length), values.map((one) => child.call(one))), values.map(upper));
      }
      stored = (await client.task(id).get()).steps[0]!.result; // success removes it
      return upper(value);
    });
    working(t, [secret, child], { maxKept });
    const sent = await secret.submit(text(size));
    same(await sent.result(), upper(text(size)));
    assert.deepEqual([effects, runs === 1], [["s"], maxKept > 0]);
    const { spec, result } = await client.task(sent.id).get();
    assert.ok([spec.payload, result, stored].every((data) => data.length > size && !/x{8}/i.test(Buffer.from(data).toString("latin1"))));
  });
}

test("inline mode and the outbox have the same limits", async (t) => {
  const mode = inline([shout, produce, collect]);
  t.after(() => mode.close());
  same(await shout.run(text(2 * MIB)), upper(text(2 * MIB)));
  assert.ok(await collect.run({ count: 50, size: 50_000 }));
  const tooLarge = shout.call(text(16 * MIB + 1));
  await assert.rejects(mode.client.submit(tooLarge), /at most 16777216/);
  await assert.rejects(outboxInsert("sqlite", tooLarge), /at most 16777216/);
  await assert.rejects(produce.run(16 * MIB + 1), /at most 16777216/);
  await assert.rejects(shout.using({ onSuccess: [shout.call(LARGE)] }).submit("a"), /at most 65536/);
});
