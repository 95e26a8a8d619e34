/** Workers of one real master. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

import {
  call,
  CannotRun,
  Client,
  connect,
  NotYet,
  Permanent,
  Refused,
  RetryAfter,
  Stopped,
  TaskDead,
  TaskCancelled,
  task,
  Unwell,
  Worker,
  type WorkerOptions,
} from "taskraft";
import { Master } from "taskraft/testing";
import { Mock, until, withoutStreams } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";

const send = task("send", { queue: "t", maxAttempts: 5 }, ({ text }: { text: string }) => text.length);

const fail = task("fail", { queue: "t", maxAttempts: 1 }, (how: string): unknown => {
  switch (how) {
    case "permanent":
      throw new Permanent("no such mailbox");
    case "text":
      throw "only text";
    case "huge":
      return "x".repeat(16 << 20);
    case "unsendable":
      return NaN;
    default:
      throw new RangeError("as was asked");
  }
});

const attempts = new Map<number, number>();

/** Runs at the second worker, or the second time. */
const picky = task("picky", { queue: "t", maxAttempts: 1 }, (why: "lacks" | "unwell", { task }) => {
  const count = (attempts.get(task) ?? 0) + 1;
  attempts.set(task, count);
  if (count === 1) {
    throw why === "lacks" ? new CannotRun("no such device") : new Unwell("disk");
  }
  return count;
});

/** Runs until it is told to end. */
const forever = task("forever", { queue: "t", maxAttempts: 1 }, async (_: undefined, { signal, progress, write }) => {
  progress(0.25, "begun");
  write("hello");
  await new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
});

const all = [send, fail, picky, forever];
const quiet: WorkerOptions = { log: () => undefined };
let master: Master;
let client: Client;
let worker: Worker;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
  worker = new Worker(all, { ...quiet, slots: 8 });
  await worker.known;
});
after(async () => {
  await worker.stop();
  await master.close();
});

test("many at once", async () => {
  const sizes = await Promise.all(Array.from({ length: 200 }, (_, n) => send.run({ text: "x".repeat(n) })));
  assert.deepEqual(sizes, Array.from({ length: 200 }, (_, n) => n));
});

test("a poller acknowledges a short timeout before the handler begins", async (t) => {
  const proxy = await withoutStreams(master.http);
  const last = task("last", { queue: "acknowledged" }, () => proxy.requests.findLast(({ path }) => path.includes("/v1/workers/"))!.path);
  const poller = new Worker([last], { ...quiet, slots: 1, ttl: 600, client: new Client({ masters: [proxy.address] }) });
  t.after(() => poller.stop().finally(() => proxy.close()));
  await last.run();
  assert.ok(proxy.requests.some(({ body }) => body.includes('"acknowledges":true')));
  assert.match(await last.using({ timeout: 1190 }).run(), /:heartbeat$/);
  assert.doesNotMatch(await last.using({ timeout: 1210 }).run(), /:heartbeat$/);
});

const failures: [how: string, reason: string, error: RegExp][] = [
  ["error", "max_attempts", /^RangeError: as was asked\n\n.*worker\.test/s],
  ["text", "max_attempts", /^only text$/],
  ["permanent", "permanent", /^no such mailbox$/],
  ["huge", "permanent", /cannot be sent.*at most 16777216/],
  ["unsendable", "permanent", /result cannot be sent: NaN/],
];
for (const [how, reason, error] of failures) {
  test(`a handler fails: ${how}`, async () => {
    await assert.rejects(fail.run(how), (e) => {
      assert.ok(e instanceof TaskDead);
      assert.equal(e.reason, reason);
      assert.match(e.error, error);
      return true;
    });
  });
}

test("a worker that is unwell pauses", async () => {
  const task = await picky.submit("unwell");
  assert.equal(await task.result({ timeout: 30 }), 2);
  assert.equal((await task.record()).ended[0].cause, "unwell");
});

test("another worker can run it", async () => {
  const task = await picky.submit("lacks");
  await until(() => attempts.has(task.id), "the first attempt");
  const other = new Worker([picky], quiet);
  assert.equal(await task.result({ timeout: 30 }), 2);
  await other.stop();
});

test("progress, output and a cancel", async () => {
  const task = await forever.submit();
  let progress;
  await until(async () => (progress = (await task.record()).progress), "progress");
  assert.deepEqual([progress!["fraction"], progress!["message"]], [0.25, "begun"]);
  // Output is sent separately, and can arrive after the progress.
  const output = async () => (await client.masters.call("GET", `/v1/tasks/${task.id}:follow?once=true`)).data.toString();
  await until(async () => /"data": ?"aGVsbG8="/.test(await output()), "output");
  assert.equal(await task.cancel("not needed"), true);
  await assert.rejects(task.result({ timeout: 20 }), TaskCancelled);
});

test("handlers learn why they have to end", async (t) => {
  let why: unknown;
  const slow = task("slow", { queue: "slow", timeout: 0.5, maxAttempts: 1 }, async (_: undefined, { signal }) => {
    await new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()));
    why = signal.reason;
    signal.throwIfAborted();
  });
  const own = new Worker([slow], quiet);
  t.after(() => own.stop());
  await assert.rejects(slow.run(), (e) => e instanceof TaskDead && e.record.ended[0].cause === "timed_out");
  assert.ok(why instanceof Stopped && why.why === "timed_out");
});

test("a batch with tasks that fail", async () => {
  const calls = Array.from({ length: 60 }, (_, n) => (n % 3 === 1 ? fail.call("text") : send.call({ text: "ab" })));
  const batch = await client.batch<unknown>(calls, { name: "mixed", followUp: [send.call({ text: "report" })] });
  const places: number[] = [];
  for await (const ended of batch.results()) {
    places.push(ended.place);
    assert.equal(ended.error instanceof TaskDead, ended.place % 3 === 1);
  }
  assert.deepEqual(places.sort((a, b) => a - b), Array.from({ length: 60 }, (_, n) => n));
  assert.equal((await batch.wait()).dead, "20");
  const empty = await client.batch([]);
  for await (const ended of empty.results()) {
    assert.fail(`an empty batch has ${ended.id}`);
  }
  const waits = await client.batch([send.using({ delay: 60 }).call({ text: "" })]);
  assert.equal(await waits.cancel("not needed"), 1);
});

test("schedules", async () => {
  for (let i = 0; i < 2; i++) {
    await client.schedule("nightly", "30 2 * * *", send.call({ text: "abc" }), { timeZone: "Europe/Berlin" });
  }
  assert.equal(await (await client.trigger("nightly")).result(), 3);
  await client.unschedule("nightly");
  await assert.rejects(client.trigger("nightly"), (e) => e instanceof Refused && e.reason === "SCHEDULE_NOT_FOUND");
});

test("a broadcast reaches a worker without a free slot", async () => {
  const full = new Worker([send, forever], { ...quiet, slots: 1, labels: { role: "full" }, drainTimeout: 0 });
  await full.known;
  const held = await forever.using({ require: { role: "full" } }).submit();
  await until(async () => (await held.record()).progress, "the slot is taken");
  const broadcast = await client.broadcast(send.call({ text: "abc" }), { workers: { role: "full" } });
  const answers = (await broadcast.answers()).map(({ worker, state, value }) => [worker, state, value]);
  assert.deepEqual(answers, [[full.id, "TARGET_ACKED", 3]]);
  await held.cancel();
  await full.stop();
});

test("tasks share what the worker has", async () => {
  let [now, most] = [0, 0];
  const given = new Set<string>();
  const card = task("card", { queue: "cards" }, async (_: void, { gpus }) => {
    given.add(gpus.join());
    most = Math.max(most, ++now);
    await pause(50);
    now--;
  });
  const call = card.using({ needs: { gpu: 1, mem: "8GiB" } }).call();
  const tasks = await client.submitMany(Array.from({ length: 10 }, () => call));
  const worker = new Worker([card], { ...quiet, slots: 10, has: { gpu: 5, mem: "16GiB" } });
  await Promise.all(tasks.map((t) => t.result()));
  await worker.stop();
  assert.equal(most, 2);
  assert.deepEqual([...given].sort(), ["0", "1"]);
});

test("options", async () => {
  const unique = send.using({ uniqueKey: "one", delay: 60 });
  const [first, second] = [await unique.submit({ text: "a" }), await unique.submit({ text: "a" })];
  assert.deepEqual([second.id, second.existing], [first.id, true]);
  await assert.rejects(first.result({ timeout: 0.01 }), NotYet);
  assert.equal(await first.cancel(), true);
  const waiting = await send.using({ uniqueKey: "two", delay: 60 }).submit({ text: "a" });
  const last = await send.using({ uniqueKey: "two", onExisting: "replace", atLatest: 60 }).submit({ text: "abc" });
  assert.deepEqual([last.id, await last.result({ timeout: 20 })], [waiting.id, 3]);
  const parent = await send.submit({ text: "a" });
  assert.equal(await parent.result(), 1);
  assert.equal(await parent.cancel(), false);
  assert.equal(await send.using({ after: [parent], onSuccess: [send.call({ text: "" })] }).run({ text: "ab" }), 2);
  const refused = (e: unknown): boolean => e instanceof Refused && e.fields.priority === "got 300, want -100 to 100";
  await assert.rejects(send.using({ priority: 300 }).submit({ text: "a" }), refused);
});

test("a worker that ends when there is nothing left", async () => {
  let runs = 0;
  const once = task("once", { queue: "once" }, (_: undefined, { number }) => {
    runs++;
    if (number === 1) {
      throw new RetryAfter(0.01);
    }
  });
  await client.submitMany([once.call(), once.call()]);
  const own = new Worker([once], { ...quiet, exitWhenDone: true });
  await own.done;
  await own.stop();
  assert.equal(runs, 4);
});

test("what cannot work is refused", async () => {
  assert.throws(() => new Worker([]), /no task/);
  assert.throws(() => new Worker([send, send]), /two handlers/);
  assert.throws(() => new Worker([send], { slots: 5000 }), /want 1 to 4096/);
  const wrong = new Worker([send], { ...quiet, queues: { "no queue": 1 } });
  await assert.rejects(wrong.done, (e) => e instanceof Refused && e.reason === "INVALID_FIELD");
  await wrong.stop();
});

test("a handler that ignores its cancellation keeps its slot, and the next task waits for it", async (t) => {
  let release = (): void => undefined;
  const deaf = task("deaf", { queue: "deaf" }, async (wait: boolean) => wait && new Promise<void>((resolve) => (release = resolve)));
  const own = new Worker([deaf], { ...quiet, slots: 1 });
  t.after(() => own.stop());
  const first = await deaf.submit(true);
  await until(async () => (await first.get()).state === "RUNNING", "the handler runs");
  await first.cancel();
  await until(async () => (await client.workers.get(own.id)).stuck === 1, "the masters know of the slot");
  const second = await deaf.submit(false);
  await assert.rejects(second.result({ timeout: 0.3 }), NotYet);
  release();
  assert.equal(await second.result({ timeout: 30 }), false);
});

test("the master restarts", async () => {
  await master.stop("SIGKILL");
  const size = send.run({ text: "ab" });
  await master.start();
  assert.equal(await size, 2);
  const later = await client.submit(call<number>("send", { text: "abc" }, { queue: "t" }));
  assert.equal(await later.result({ timeout: 30 }), 3);
});

test("fences above 2^53 stay apart", async (t) => {
  const fences = [1n, 2n, 3n].map((n) => String(2n ** 60n + n));
  const reported: string[] = [];
  const mock = await Mock.open(async (_, { path, body }) => {
    const sent = JSON.parse(body || "{}");
    if (path.endsWith(":report")) {
      reported.push(...(sent.completions ?? []).map((c: { fence: string }) => c.fence));
    }
    if (!path.endsWith(":poll")) {
      return [200, {}];
    }
    // Like a master, it sends again what the worker neither lists as held nor has reported.
    const due = fences.filter((fence) => !sent.held.includes(fence) && !reported.includes(fence));
    await pause(20);
    return [200, { assignments: due.map((fence, i) => ({ task: String(i + 1), fence, kind: "fenced" })) }];
  });
  t.after(() => mock.close());
  const ran: string[] = [];
  const fenced = task("fenced", {}, async (_: unknown, { exactFence }) => {
    ran.push(String(exactFence));
    await until(() => ran.length >= fences.length, "all handlers run");
  });
  const worker = new Worker([fenced], { client: new Client({ masters: [mock.address] }), log: () => undefined });
  await until(() => new Set(reported).size === fences.length, "all reports");
  await worker.stop();
  assert.deepEqual(ran.sort(), fences);
});
