/** Many calls at once, and calls that are bounded. */

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { createServer, connect as dial } from "node:net";
import { after, before, test, type TestContext } from "node:test";

import { call, Client, NoMaster, NotYet, Refused, type Stopped, task, Worker } from "taskraft";
import { inline, Master } from "taskraft/testing";
import { all, Mock, type Said, until, withoutStreams } from "./mocks.js";
import { MASTER, NOBODY, PAGE, TASKRAFT } from "./places.js";

const NEVER = new Promise<Said>(() => undefined);
const log = (): void => undefined;
const many = <T>(length: number, make: (n: number) => T): T[] => Array.from({ length }, (_, n) => make(n));
let master: Master;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
});
after(() => master.close());

async function open(t: TestContext, opening: Promise<Mock>): Promise<Mock> {
  const mock = await opening;
  t.after(() => mock.close());
  return mock;
}

test("concurrent submits share requests, and each has its own outcome", async (t) => {
  const proxy = await open(t, withoutStreams(master.http));
  const client = new Client({ masters: [proxy.address] });
  const tasks = await Promise.all(many(500, (n) => client.submit(call("shared", n))));
  assert.equal(proxy.requests.length, 1);
  assert.deepEqual(await Promise.all([0, 499].map(async (n) => (await tasks[n]!.get()).input)), [0, 499]);

  const options = [{}, { priority: 300 }, { uniqueKey: "u" }, { uniqueKey: "u" }, { requestId: "r" }, { requestId: "r" }, { afterItems: [0] }];
  const outcomes = await Promise.all(options.map((one) => client.submit(call("shared", 1, one)).catch((e: Refused) => e)));
  const told = outcomes.map((one) => (one instanceof Refused ? Object.keys(one.fields)[0]!.replace(/\[.*/, "") : one.existing));
  assert.deepEqual(told, [false, "priority", false, true, false, true, "after_items"]);
});

test("submits that are larger together than a request are divided", async () => {
  const tasks = await Promise.all(many(40, () => master.client.submit(call("large", "ü".repeat(30_000)))));
  assert.equal(new Set(tasks.map(({ id }) => id)).size, 40);
});

test("positions in submitMany count from the start of the array, however many requests it takes", async () => {
  const { client } = master;
  for (const [count, input] of [[1002, ""], [20, "x".repeat(50_000)]] as const) {
    const calls = many(count, (n) => call("step", input, { queue: "order", afterItems: n === count - 1 ? [0, n - 1] : [] }));
    const tasks = await client.submitMany(calls);
    assert.deepEqual((await tasks.at(-1)!.get()).spec.after, [tasks[0]!.id, tasks.at(-2)!.id]);
  }
  const withOne = (at: number, options: object) => many(1002, (n) => call("step", n, { queue: "partial", ...(n === at && options) }));
  await assert.rejects(client.submitMany(withOne(0, { afterItems: [1001] })), /tasks\[0\].afterItems: got 1001, which a later request/);
  await assert.rejects(client.submitMany(withOne(1001, { afterItems: [1002] })), /want a position below 1002/);
  assert.equal(await client.tasks.count("queue=partial"), 0);
  const error: Refused = await client.submitMany(withOne(1001, { priority: 300 })).catch((e) => e);
  assert.match(error.message, /tasks\[1001\].priority.*the first 1000 tasks were submitted/);
  assert.deepEqual([Object.keys(error.fields), error.submitted!.length], [["tasks[1001].priority"], 1000]);
  assert.equal(await client.tasks.count("queue=partial"), 1000);
});

test("an option that is undefined is not given", () => {
  const pay = task("pay", { queue: "pay", maxAttempts: 1 }, log);
  const spec = pay.using({ queue: undefined!, maxAttempts: undefined!, labels: { a: undefined!, b: 1 } }).call().spec();
  assert.deepEqual([spec.queue, spec.maxAttempts, spec.labels], ["pay", 1, { b: "1" }]);
});

test("a backoff in another plain form is not dropped", () => {
  const forms = ["30s", { type: "fixed", delay: 60_000 }, { type: "exponential", delay: 500 }, { base: 2, max: "1m" }];
  const sent = forms.map((backoff) => Object.values(call("a", 1, { backoff: backoff as never }).spec().backoff).join());
  assert.deepEqual(sent, ["30s,30s", "60s,60s", "0.5s,600s", "2s,1m"]);
});

test("inline mode rejects what a master rejects", async (t) => {
  t.mock.method(process, "emitWarning", log);
  const tasks = inline();
  t.after(tasks.close);
  const options: object[] = [
    ...[100, 101].map((priority) => ({ priority })),
    ...[0, -1, "300d", 86_400_000, "soon", "90 min", "2 Days", "1M", ".5s"].map((delay) => ({ delay })),
    ...["a.b-c_1", "emailQueue", "_a"].map((queue) => ({ queue })),
    ...[[1, 1], [2, 1], [0, 1]].map((backoff) => ({ backoff })),
    ...["maxAttempts", "timeout", "retain", "expiresIn"].flatMap((name) => [{ [name]: 0 }, { [name]: 3 }]),
    { uniqueKey: "k".repeat(129) },
    { uniqueKey: 5 },
    { uniqueUntil: "start" },
    { labels: { a: "v".repeat(257) } },
    { delay: 1, runAt: new Date() },
    { onDead: [call("a", 1, { priority: 101 })] },
  ];
  const calls = [...options.map((one) => call("a", 1, one)), ...[65_534, 65_535].map((size) => call("a", "x".repeat(size)))];
  for (const one of calls) {
    const verdicts = [tasks.client, master.client].map((to) => to.submit(one).then(() => "accepted", (e) => e.name));
    assert.equal(await verdicts[0], await verdicts[1], JSON.stringify(one.options));
  }
});

test("a handler that returns after its timeout has failed", async (t) => {
  const slow = task("slow", { queue: "late", maxAttempts: 1, timeout: 0.3 }, (_: undefined, attempt) => until(() => !!attempt.stopping, "the timeout"));
  const told: string[] = [];
  const worker = new Worker([slow], { client: master.client, log, queues: ["late"] as never });
  t.after(() => worker.stop());
  worker.on("completed", () => told.push("completed")).on("failed", ({ error }) => told.push((error as Stopped).why));
  await worker.known;
  const submitted = await master.client.submit(slow.call());
  await until(() => told.length > 0, "the event");
  assert.deepEqual(told, ["timed_out"]);
  await assert.rejects(submitted.result());
  assert.match(JSON.stringify(await submitted.get()), /"fence":"[1-9]\d*"/);
});

for (const how of ["a stream", "long polls"]) {
  test(`a result does not wait for 200 others, with ${how}`, async (t) => {
    const client = new Client({ masters: [how === "a stream" ? master.http : (await open(t, withoutStreams(master.http))).address] });
    const quick = task("quick", { queue: "quick" }, () => 2);
    const worker = new Worker([quick], { client, log });
    t.after(() => worker.stop());
    const stop = new AbortController();
    const slow = await client.submitMany(many(200, () => call("slow", 1, { queue: "slow" })));
    const waiting = Promise.allSettled(slow.map((one) => one.result({ signal: stop.signal })));
    assert.equal(getEventListeners(stop.signal, "abort").length, 1);
    await assert.rejects(slow[0]!.result({ timeout: "500ms" }), NotYet);
    // It would not get its turn before the first long polls end, after 20 s.
    const done = await client.submit(quick.call());
    assert.equal(await done.result({ timeout: 15 }), 2);
    assert.equal(await done.result({ timeout: 0 }), 2);
    await assert.rejects(client.task(1e9).result(), (e) => e instanceof Refused && e.reason === "TASK_NOT_FOUND");
    stop.abort(new Error("enough"));
    assert.ok((await waiting).every((one) => one.status === "rejected" && one.reason === stop.signal.reason));
  });
}

test("thousands of results share one connection, whose bytes may arrive in any pieces", async (t) => {
  let streams = 0;
  const proxy = createServer((near) => {
    const far = dial(MASTER + 2, "127.0.0.1").on("error", () => near.destroy());
    near.on("error", () => far.destroy()).on("data", (data) => (streams += Number(data.includes("tasks:watch")))).pipe(far);
    far.on("data", (data: Buffer) => [data.subarray(0, 1), data.subarray(1, 3), data.subarray(3)].forEach((part) => near.write(part)));
    near.setNoDelay(true);
    t.after(() => [near, far].forEach((socket) => socket.destroy()));
  }).listen(PAGE, "127.0.0.1");
  t.after(() => proxy.close());
  const client = new Client({ masters: [`127.0.0.1:${PAGE}`] });
  const echo = task("echo", { queue: "echo" }, (n: number) => (n % 1000 === 0 ? "x".repeat(60_000) : n));
  const results = (await client.submitMany(many(3000, (n) => echo.call(n)))).map((one) => one.result());
  const worker = new Worker([echo], { client: master.client, slots: 256, log });
  t.after(() => worker.stop());
  assert.deepEqual(await Promise.all(results), many(3000, (n) => (n % 1000 === 0 ? "x".repeat(60_000) : n)));
  assert.equal(streams, 1);
});

/** One of each call, with the same bounds. */
function everyCall(client: Client, options: { timeout?: number; signal?: AbortSignal }): Promise<unknown>[] {
  const one = client.task(7);
  return [
    client.submit(call("a"), options),
    client.submitMany([call("a")], options),
    client.batch([call("a")], options),
    client.broadcast(call("a"), options),
    client.schedule("a", "@daily", call("a"), options),
    client.unschedule("a", options),
    client.trigger("a", options),
    client.signal(7, "a", 1, options),
    ...[one.get, one.record, one.parkedFor, one.retry, one.delete, one.result].map((method) => method.call(one, options)),
    one.cancel("", options),
    one.kill("", options),
    all(one.follow(options)),
    all(client.events(options)),
    all(client.tasks.list("", options)),
    client.dead.retry({}, options),
    client.queues.update("a", { maxRunning: 1 }, options),
    client.admin.transfer(options),
  ];
}

for (const outage of ["refuses connections", "is silent"]) {
  // Calls that took their timeouts one after the other, or 64 at a time, would need minutes.
  const patience = { timeout: 45_000 };
  const address = async (t: TestContext): Promise<string> =>
    outage === "is silent" ? (await open(t, Mock.open(() => NEVER).then((m) => Object.assign(m, { awake: NEVER })))).address : `127.0.0.1:${NOBODY}`;

  test(`when the master ${outage}, all calls give up after the client's timeout`, patience, async (t) => {
    const client = new Client({ masters: [await address(t)], timeout: "1s" });
    const calls = [...many(4000, () => client.submit(call("a"))), ...many(4000, () => client.task(7).get()), ...everyCall(client, {})];
    for (const outcome of await Promise.all(calls.map((one) => one.catch((e) => e)))) {
      assert.ok(outcome instanceof NoMaster, String(outcome));
    }
  });

  test(`when the master ${outage}, every call obeys its timeout and its signal`, patience, async (t) => {
    const client = new Client({ masters: [await address(t)] });
    for (const outcome of await Promise.all(everyCall(client, { timeout: 0.3 }).map((one) => one.catch((e) => e)))) {
      assert.ok(outcome instanceof NoMaster || outcome instanceof NotYet, String(outcome));
    }
    for (const signal of [AbortSignal.timeout(100), AbortSignal.abort()]) {
      for (const outcome of await Promise.all(everyCall(client, { signal }).map((one) => one.catch((e) => e)))) {
        assert.equal(outcome, signal.reason);
      }
    }
  });
}

test("a submit that has given up is not sent later, and one that may have arrived says so", async (t) => {
  let said: Said = [503, { reason: "NO_LEADER" }];
  const mock = await open(t, Mock.open(() => said));
  const client = new Client({ masters: [mock.address] });
  const stop = new AbortController();
  const [impatient, patient] = [client.submit(call("impatient"), { signal: stop.signal }), client.submit(call("patient"))];
  await until(() => mock.requests.length > 0, "a request");
  stop.abort();
  await assert.rejects(impatient, { name: "AbortError" });
  await until(() => !mock.requests.at(-1)!.body.includes("impatient"), "a request without it");
  said = [201, { ids: ["9"] }];
  assert.equal((await patient).id, 9);

  said = undefined;
  await assert.rejects(client.submit(call("a"), { timeout: 1 }), (e) => e instanceof NoMaster && e.maybe);
});

test("events stop at another cluster", async (t) => {
  const page = ({ requests }: Mock): Said => {
    return [200, { events: [{ cursor: "5.1" }], next: "6.0", position: { cluster_id: requests.length === 1 ? "old" : "new" } }];
  };
  const mock = await open(t, Mock.open(page));
  const events = new Client({ masters: [mock.address] }).events()[Symbol.asyncIterator]();
  assert.equal((await events.next()).value?.cursor, "5.1");
  await assert.rejects(events.next(), { reason: "COMPACTED" });
});

test("submits to a silent master give up with its address", async (t) => {
  const { address } = await open(t, Mock.open(() => NEVER));
  const client = new Client({ masters: [address] });
  const named = (e: Error): boolean => e instanceof NoMaster && e.message.includes(address);
  await Promise.all([0.05, 0.2, 0.3].map((timeout) => assert.rejects(client.submit(call("a"), { timeout }), named)));
});
