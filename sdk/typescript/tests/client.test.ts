/** Reading and managing a cluster. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { call, type Client, connect, NotYet, outboxInsert, Permanent, Refused, task, TaskDead, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { Masters } from "../dist/transport/masters.js";
import { all, until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";

let broken = true;
let release = (): void => undefined;
const double = task("double", { queue: "sums" }, ({ n }: { n: number }) => ({ twice: 2 * n }));
const fragile = task("fragile", { queue: "sums" }, (n: number) => (broken ? Promise.reject(new Permanent(`row ${n} is bad`)) : n));
const talk = task("talk", { queue: "sums" }, async (_: undefined, { write, progress }) => {
  const euro = Buffer.from("€");
  write(Buffer.concat([Buffer.from("5 "), euro.subarray(0, 1)]));
  progress(0.5, "half");
  await new Promise<void>((resolve) => (release = resolve));
  write(euro.subarray(1));
  return "said";
});

let master: Master;
let client: Client;
let worker: Worker;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
  worker = new Worker([double, fragile, talk], { id: "sums-1", log: () => undefined });
});
after(async () => {
  await worker.stop();
  await master.close();
});

const refused = (reason: string) => (e: unknown) => e instanceof Refused && e.reason === reason;

test("a task by its id", async () => {
  const { id } = await double.using({ labels: { order: 7 }, timeout: 90 }).submit({ n: 4 });
  const found = client.task(String(id), double);
  assert.equal((await found.result()).twice, 8);
  const info = await found.get();
  assert.deepEqual([info.id, info.state, info.queue, info.kind, info.input, info.value?.twice], [id, "SUCCEEDED", "sums", "double", { n: 4 }, 8]);
  assert.deepEqual([info.spec.labels, info.spec.timeout, info.failures, info.attempt], [{ order: "7" }, 90, 0, undefined]);
  assert.deepEqual([info.finishTime instanceof Date, typeof info.ended[0]!.fence, info.ended[0]!.workerId], [true, "bigint", "sums-1"]);
  await found.delete();
  await assert.rejects(found.get(), Refused);
  await assert.rejects(found.result(), Refused);
});

test("a workflow is found and signalled by its unique key, and retried from a step", async (t) => {
  let quotes = 0;
  const order = task("order", { queue: "orders" }, async (_: undefined, { step, waitSignal }) => {
    const answer = await waitSignal<string>("approve");
    const quote = await step("quote", () => ++quotes);
    return quote === 1 ? Promise.reject(new Permanent("too high")) : [answer, quote];
  });
  assert.equal(await client.find("order/17"), undefined);
  const { id } = await order.using({ uniqueKey: "order/17" }).submit();
  const found = (await client.find("order/17", { task: order }))!;
  await client.signal({ uniqueKey: "order/17" }, "approve", "yes", { requestId: "click" });
  await found.signal("approve", "yes", { requestId: "click" });
  assert.deepEqual([found.id, (await found.get()).steps.length], [id, 1]);
  const own = new Worker([order], { log: () => undefined });
  t.after(() => own.stop());
  await assert.rejects(found.result(), TaskDead);
  await found.retry({ fromStep: "quote" });
  assert.deepEqual(await found.result(), ["yes", 2]);
});

test("lists have pages, and tasks are cancelled by a filter", async () => {
  const tasks = await client.submitMany(Array.from({ length: 1100 }, () => call("idle", 1, { queue: "idle" })));
  assert.deepEqual((await all(client.tasks.list("queue=idle"))).map(({ id }) => id), tasks.map(({ id }) => id).reverse());
  assert.equal((await all(client.tasks.list("queue=idle", { limit: 3, stale: true }))).length, 3);
  assert.equal(await client.tasks.count("queue=idle"), 1100);
  assert.equal((await client.tasks.cancel("queue=idle", { dryRun: true })).count, 1100);
  const { count, sweep } = await client.tasks.cancel("queue=idle", { reason: "not needed" });
  assert.equal(count, 1100);
  await until(async () => (await client.tasks.sweep(sweep)).cancelled === 1100, "the cancellation");
  assert.equal(await client.tasks.count("queue=idle state=CANCELLED"), 1100);
});

test("the unfinished tasks of a queue are counted from its counters", async (t) => {
  await client.submitMany([undefined, undefined, "1h"].map((delay) => call("idle", 1, { queue: "counted", delay })));
  const requests = t.mock.method(Masters.prototype, "get");
  for (const [filter, options, want] of [
    ["queue=counted state=READY", {}, 2],
    ["state=SCHEDULED,READY,READY AND queue=counted", {}, 3],
    ["queue=counted state=READY", { limit: 1, stale: true }, 1],
    ["queue=counted state=RUNNING,STOPPING", {}, 0],
    ["queue=unknown state=READY", {}, 0],
  ] as const) {
    assert.equal((await all(client.tasks.list(filter, options))).length, want, filter);
    requests.mock.resetCalls();
    assert.equal(await client.tasks.count(filter, options), want, filter);
    assert.deepEqual(requests.mock.calls.filter(({ arguments: [path] }) => path.startsWith("/v1/tasks")), [], filter);
  }
  assert.equal(await client.tasks.count("queue=counted state=READY kind=other"), 0);
});

test("waiting tasks are updated, and dead ones retried with changes", async () => {
  const one = await client.submit(call("idle", 1, { queue: "from", delay: "1h" }));
  assert.equal((await one.update({ delay: 0, timeout: "1m" })).state, "READY");
  await assert.rejects(one.update({ prio: 1 } as never), /prio/);
  const preview = await client.tasks.preview("update", "queue=from", { changes: { queue: "to" } });
  assert.deepEqual(preview.affected, [{ queue: "from", state: "READY", relation: "RELATION_SELECTED", count: 1 }]);
  await client.submit(call("idle", 1, { queue: "from" }));
  assert.equal((await client.tasks.update(preview.filter, { queue: "to" })).count, 1);
  await one.kill();
  await assert.rejects(one.retry({ payload: call("other", 2) }), /has the kind "idle"/);
  const again = await one.retry({ payload: call("idle", 2), changes: { priority: 3 } });
  assert.deepEqual([again.queue, again.input, again.spec.priority, again.spec.timeout], ["to", 2, 3, 60]);
  await one.kill();
  const { sweep } = await client.tasks.retry("queue=to", { changes: { runAt: new Date(Date.now() + 3_600_000) } });
  assert.deepEqual([(await client.tasks.sweep(sweep)).changed, (await one.get()).state], [1, "SCHEDULED"]);
});

test("a dead task blocks its key in a strictly ordered queue", async () => {
  assert.equal((await client.queues.update("ledger", { ordered: true })).settings?.ordered, "ORDERING_ON");
  await client.queues.update("ledger", { ordered: "strict" });
  const [first, second] = await client.submitMany([1, 2].map((n) => call("book", n, { queue: "ledger", concurrencyKey: "7" })));
  await first!.kill();
  assert.equal((await second!.get()).waitsBehind, first!.id);
  assert.equal((await client.queues.get("ledger")).deadKeyCount, 1);
  await first!.delete();
});

test("dead letters", async () => {
  const tasks = await client.submitMany([1, 2, 3].map((n) => fragile.call(n)));
  await Promise.all(tasks.map((one) => assert.rejects(one.result(), TaskDead)));
  const [group, ...others] = await all(client.dead.groups({ queue: "sums" }));
  assert.deepEqual([group!.error, group!.count, others], ["row # is bad", 3, []]);
  assert.deepEqual((await all(client.dead.list({ group: group!.id }))).map(({ error }) => error), [3, 2, 1].map((n) => `row ${n} is bad`));
  broken = false;
  await assert.rejects(client.dead.retry({ queue: undefined }), /queue: got undefined/);
  assert.equal((await tasks[0]!.retry()).generation, (await tasks[1]!.get()).generation + 1);
  assert.deepEqual([await client.dead.count({ kind: "other" }), await client.dead.count({ kind: "fragile" })], [0, 2]);
  assert.equal(await client.dead.retry({ kind: "fragile" }), 2);
  assert.deepEqual(await Promise.all(tasks.map((one) => one.result())), [1, 2, 3]);
  const waiting = await double.using({ delay: 600 }).submit({ n: 1 });
  assert.deepEqual([await waiting.kill("by hand"), (await waiting.get()).state, await tasks[0]!.kill()], [true, "DEAD", false]);
});

test("queues", async () => {
  const { settings } = await client.queues.update("slow", { maxRunning: 2, timeout: "2m", rate: { tokens: 10, period: 1 }, backoff: { base: 2, max: 60 } });
  assert.deepEqual([settings!.maxRunning, settings!.timeout, settings!.rate!.period, settings!.backoff], [2, 120, 1, { base: 2, max: 60 }]);
  const reset = (await client.queues.update("slow", { maxRunning: null })).settings!;
  assert.deepEqual([reset.maxRunning, reset.timeout], [undefined, 120]);
  assert.equal((await client.queues.update("slow", { idempotencyWindow: "30m" })).settings?.idempotencyWindow, 1800);
  assert.equal((await client.queues.update("slow", { stopGrace: "2m" })).settings?.stopGrace, 120);
  assert.deepEqual([(await client.queues.pause("slow")).paused, (await client.queues.resume("slow")).paused], [true, false]);
  await client.submit(call("a", 1, { queue: "slow" }));
  assert.equal((await client.queues.purge("slow", { dryRun: true })).count, 1);
  assert.equal((await all(client.queues.list())).find(({ name }) => name === "slow")!.ready, 1);
  await client.queues.purge("slow");
  await until(async () => (await client.queues.get("slow")).cancelled === 1, "the purge");
  assert.equal(await client.queues.delete("slow", { records: true }), 1);
  await assert.rejects(client.queues.get("slow"), refused("QUEUE_NOT_FOUND"));
});

test("schedules", async () => {
  await client.schedule("daily", "@daily", double.call({ n: 1 }));
  assert.equal((await client.schedules.get("daily", { next: 2 })).nextTimes.length, 2);
  assert.equal((await client.schedules.pause("daily")).paused, true);
  assert.deepEqual((await all(client.schedules.list())).map(({ name, spec }) => [name, spec!.task!.kind]), [["daily", "double"]]);
  assert.equal((await client.schedules.resume("daily")).paused, false);

  await client.schedule("daily", "@daily", double.call({ n: 1 }), { overlap: "queue", jitter: "1m", paused: true });
  const [start, second, end] = [new Date("2020-01-01Z"), new Date("2020-01-02Z"), new Date("2020-01-03Z")];
  assert.deepEqual((await client.schedules.backfill("daily", { start, end })).map((run) => run.fireTime), [start, second]);
  await (await client.trigger("daily", { fireTime: end })).result();
  const { spec, history, lastRun } = await client.schedules.get("daily");
  assert.deepEqual([spec!.jitter, lastRun!.state, history.map((run) => run.fireTime)], [60, "SUCCEEDED", [end, second, start]]);
});

test("batches", async () => {
  const { id } = await client.batch([double.call({ n: 1 }), double.using({ delay: 600 }).call({ n: 2 })], { name: "pair" });
  const batch = await client.batches.open(id);
  const values: unknown[] = [];
  await batch.tasks[0]!.result();
  await assert.rejects(async () => {
    for await (const { value } of batch.results({ timeout: 1 })) {
      values.push(value);
    }
  }, NotYet);
  assert.deepEqual(values, [{ twice: 2 }]);
  await assert.rejects(batch.wait({ timeout: 0.1 }), NotYet);
  assert.deepEqual((await all(client.batches.list())).map(({ name, succeeded }) => [name, succeeded]), [["pair", 1]]);
});

test("workers and masters", async () => {
  assert.deepEqual((await all(client.workers.list())).map(({ workerId, mode, pid }) => [workerId, mode, pid]), [["sums-1", "stream", process.pid]]);
  assert.equal((await client.workers.drain("sums-1")).drained, true);
  assert.equal((await client.workers.drain("sums-1", { undo: true })).drained, false);
  const other = new Worker([double], { log: () => undefined });
  await other.known;
  await client.workers.remove(other.id, { force: true });
  await assert.rejects(other.done, refused("BOOT_REPLACED"));
  await other.stop();
  const { leader, featureLevel } = await client.admin.status();
  assert.deepEqual([leader!.name, (await client.admin.members()).map(({ name }) => name)], ["n1", ["n1"]]);
  assert.equal(await client.admin.finalize(featureLevel, { dryRun: true }), featureLevel);
  await assert.rejects(client.admin.holdUpgrade(), /there is no upgrade to hold/);
  await client.admin.holdUpgrade(false);
  await assert.rejects(client.admin.removeMember("n9"), Refused);
  await client.submit(call("a", 1, { requestId: "early" }));
  assert.equal(await client.tasks.forgetRequests(["early"]), 1);
});

test("a master's state, its lock and the caller's roles", async () => {
  const { admin } = client;
  const { index, sha256 } = await admin.digest();
  assert.match(sha256, /^[0-9a-f]{64}$/);
  await client.submit(call("a"));
  const [earlier, latest] = [await admin.hash({ index }), await admin.hash()];
  assert.deepEqual([earlier.index, latest.index > index], [index, true]);
  assert.notEqual(earlier.hash, latest.hash);
  const { bytesBefore, bytesAfter } = await admin.compact();
  assert.ok(bytesBefore > 0 && bytesAfter > 0);
  await assert.rejects(admin.setLock(true, { dryRun: true }), /cluster key/);
  await assert.rejects(admin.setLock(undefined!), /want true or false/);
  const { may, token, expireTime } = await admin.whoAmI();
  assert.deepEqual([may, token, expireTime], [["admin"], "", undefined]);
});

test("events and output are followed across a restart of the master", async () => {
  const talking = await talk.submit();
  const types = (async () => {
    const found: string[] = [];
    for await (const { type } of client.events({ task: talking.id, types: ["created", "assigned", "completed"] })) {
      if (found.push(type) === 3) {
        return found;
      }
    }
    return found;
  })();
  let [text, message, value] = ["", "", undefined as unknown];
  for await (const update of talking.follow()) {
    const seenBefore = text && message;
    text += update.output.map((piece) => piece.text).join("");
    message = update.progress?.message ?? message;
    value = update.task?.value;
    // Progress travels apart from output, and is gone once the task has finished.
    if (text && message && !seenBefore) {
      await master.stop("SIGKILL");
      await master.start();
      release();
    }
  }
  assert.deepEqual([text, message, value], ["5 €", "half", "said"]);
  assert.deepEqual(await types, ["created", "assigned", "completed"]);
  const [created] = await all(client.events({ task: talking.id, wait: false }));
  assert.equal((await all(client.events({ task: talking.id, since: created!.cursor, wait: false })))[0]!.type, "assigned");
  assert.deepEqual(await all(client.events({ since: "now", types: ["created"], wait: false })), []);
  await assert.rejects(all(client.task(1e9).follow()), refused("TASK_NOT_FOUND"));
});

test("the outbox's row is a task", async () => {
  const { sql, values } = await outboxInsert("postgres", double.using({ maxAttempts: 7 }).call({ n: 21 }));
  assert.equal(sql, "INSERT INTO taskraft_outbox (task) VALUES ($1::text::json /* ? */)");
  assert.match((await outboxInsert("mysql", call("a"))).sql, /VALUES \(\?\)$/);
  const { id } = await client.masters.change("POST", "/v1/tasks", values[0]); // the relay reads it as this route does
  assert.deepEqual([await client.task(id).result(), (await client.task(id).get()).spec.maxAttempts], [{ twice: 42 }, 7]);
  assert.equal(JSON.parse((await outboxInsert("sqlite", call("a", 1, { requestId: "mine" }))).values[0]!).requestId, "mine");
  await assert.rejects(outboxInsert("sqlite", call("a", 1, { afterItems: [0] })), /cannot have afterItems/);
  await assert.rejects(outboxInsert("sqlite", call("a", 1, { priority: 1000 })), /priority: got 1000/);
  await assert.rejects(outboxInsert("sqlite", call("a", 1, { maxAttempts: 300 })), /max_attempts: got 300/);
  await assert.rejects(outboxInsert("oracle" as never, call("a")), /want postgres, mysql or sqlite/);
});

test("a retry takes the options of its call, but not those of the definition", async () => {
  const edited = task("edited", { queue: "declared", maxAttempts: 1, labels: { a: "b" } }, (n: number) => n);
  const one = await client.submit(edited.using({ queue: "unserved", maxAttempts: 6 }).call(1));
  await one.kill();
  await assert.rejects(one.retry({ payload: edited.using({ labels: { a: "c" } }).call(2) }), /cannot change the option labels/);
  const payload = edited.using({ priority: 7, timeout: 9, delay: "1h" }).call(2);
  const { state, queue, spec } = await one.retry({ payload, changes: { timeout: 8, runAt: new Date(2020, 0) } });
  assert.deepEqual([state, queue, spec.priority, spec.timeout, spec.maxAttempts], ["READY", "unserved", 7, 8, 6]);
  await one.cancel();
});

test("arguments in the wrong place are reported", async () => {
  const options = { timeout: 1 } as never;
  await assert.rejects(client.task(1).cancel(options), /cancel\(reason, options\)/);
  await assert.rejects(client.task(1).kill(options), /kill\(reason, options\)/);
  await assert.rejects((await client.batch([])).cancel(options), /cancel\(reason, options\)/);
  await assert.rejects(client.task(1).get(AbortSignal.abort() as never), /want \{ signal \}/);
  await assert.rejects(client.dead.retry(Promise.resolve({ queue: "none" }) as never), /got a Promise/);
  await assert.rejects(client.dead.retry(new Map([["queue", "none"]]) as never), /got a Map/);
});

test("a name of dots is not a path", async () => {
  await assert.rejects(client.queues.get(".."), (e) => e instanceof Refused && e.reason !== "");
});

test("a signal that fires during an asynchronous schema check aborts the submit", async () => {
  const input = { "~standard": { version: 1, vendor: "test", validate: async (value: unknown) => ({ value }) } } as const;
  const controller = new AbortController();
  const submitting = task("checked", { input }, () => 0).submit(1, { signal: controller.signal });
  controller.abort();
  await assert.rejects(submitting, { name: "AbortError" });
});

test("setRetention counts the dead letters that it deletes", async () => {
  const doomed = await client.submitMany([1, 2, 3].map((n) => call("a", n, { queue: "doomed" })));
  await Promise.all(doomed.map((one) => one.kill()));
  const { deadLettersDeleted } = await client.admin.setRetention(1, { dryRun: true });
  assert.ok(deadLettersDeleted >= 2);
  assert.equal(await client.dead.count({ queue: "doomed" }), 3);
  assert.deepEqual(await client.admin.setRetention(1), { retainCount: 1, deadLettersDeleted });
  await client.admin.setRetention(0);
});
