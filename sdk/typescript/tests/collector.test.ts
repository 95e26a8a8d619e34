/** Collectors: one call of a function for the items of many tasks. */

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test, type TestContext } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";

import { type Attempt, type Collector, collector, type CollectorCall, type Options, Permanent, RetryAfter, Snooze, type Submitted, task, TaskDead, traceWith, type WorkerOptions } from "taskraft";
import { inline } from "taskraft/testing";
import { HUNG } from "../dist/worker/watchdog.js";
import { PATIENCE, serve, useMaster } from "./flows.js";
import { until } from "./mocks.js";

useMaster();

const double = (items: number[]) => items.map((item) => (item === 13 ? new Permanent("invalid row") : 2 * item));

/** Returns the results and errors of items that are added together, outside a handler. */
const gather = (collect: Collector<number, unknown>, items: number[]) => Promise.all(items.map((item) => collect(item).catch((e: unknown) => e)));

/** A function that notes its calls, and blocks those with the item 0 until it is opened. */
function gate(t: TestContext) {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  t.after(open);
  const calls: number[][] = [];
  const signals: AbortSignal[] = [];
  const fn = async (items: number[], { signal }: CollectorCall) => {
    calls.push([...items].sort((a, b) => a - b));
    signals.push(signal);
    if (items.includes(0)) {
      await opened;
    }
    return double(items);
  };
  return { fn, calls, signals, open };
}

let count = 0;

/** Starts a worker for a handler of a collector. `running` has the handlers' items, with their attempts. */
function serveCollector(t: TestContext, collect: Collector<number, unknown>, options: Options = {}, workerOptions: WorkerOptions = {}) {
  const queue = options.queue ?? `collected-${count++}`;
  const running = new Map<number, { stopping: string | undefined }>();
  const record = task("collected", { queue, ...options }, (item: number, attempt) => {
    running.set(item, attempt);
    return collect(item, attempt).finally(() => running.delete(item));
  });
  const submit = (...items: number[]) => Promise.all(items.map((item) => record.submit(item)));
  return { record, submit, running, worker: serve(t, [record], workerOptions) };
}

function outcomes(sent: Submitted<unknown>[]): Promise<unknown[]> {
  return Promise.all(sent.map((one) => one.result(PATIENCE).catch((e: Error) => (e instanceof TaskDead ? e.summary : e.name))));
}

test("size and calls are limits", async () => {
  const sizes: number[] = [];
  let running = 0;
  let peak = 0;
  const collect = collector(async (items: number[]) => {
    sizes.push(items.length);
    peak = Math.max(peak, ++running);
    await setImmediate();
    running--;
  }, { calls: 2 });
  assert.deepEqual(await gather(collect, Array(450).fill(1)), Array(450).fill(undefined));
  assert.deepEqual([sizes.sort(), peak], [[100, 100, 100, 100, 50], 2]);
});

test("the type of a result excludes errors, and nothing else", async () => {
  type Note = { name: string; message: string };
  const notes = collector(async (names: string[]): Promise<(Note | Error)[]> => names.map((name) => ({ name, message: "hi" })));
  assert.equal((await notes("ada")).message.length, 2);
  const doubled: number = await collector(double)(2);
  assert.equal(doubled, 4);
});

test("a failed call fails every item", async () => {
  const throwing = (thrown: unknown) => () => Promise.reject(thrown);
  const cases: [(items: number[]) => any, string][] = [
    [(items) => items.slice(1), "RangeError: the collector's function returned 1 results for 2 items"],
    [(items) => ({ failed: items }), "Permanent: the collector's function returned object, want an array with a result for each item"],
    [() => [], "Permanent: the collector's function returned no results"],
    [(items) => Promise.allSettled(items.map(throwing(new RangeError("bad")))), "RangeError: bad"],
    [(items) => Promise.allSettled(items.map(throwing("text"))), "Error: the collector's function ended with text"],
    [() => JSON.parse("{"), "SyntaxError"],
    [throwing(new Permanent("bad")), "TaskraftError: a call with several items failed: bad"],
    [throwing("text"), "Error: the collector's function ended with text"],
  ];
  for (const [fn, want] of cases) {
    const errors = await gather(collector(fn, { size: 2 }), [1, 2, 3, 4]);
    assert.deepEqual(errors.map((e) => String(e).slice(0, want.length)), Array(4).fill(want));
  }
  for (const error of [new Snooze(30), new RetryAfter(5)]) {
    assert.ok((await gather(collector(throwing(error)), [1, 2])).every((e) => e === error));
  }
});

test("a row count and a fulfilled promise are successes", async () => {
  assert.deepEqual(await gather(collector((items: number[]) => items.length), [1, 2]), [undefined, undefined]);
  assert.deepEqual(await gather(collector(() => ({ command: "INSERT", rowCount: 0 })), [1, 2]), [undefined, undefined]);
  const settled = collector((items: number[]) => Promise.allSettled(items.map(async (item) => 2 * item)));
  assert.equal((await settled(2)).value, 4);
});

test("the function does not run in the async context of a caller", async () => {
  const storage = new AsyncLocalStorage<string>();
  const collect = collector((items: number[]) => items.map(() => storage.getStore() ?? "none"), { size: 2 });
  assert.deepEqual(await storage.run("caller", () => gather(collect, [1, 2, 3])), ["none", "none", "none"]);
});

test("invalid options", async () => {
  const cases: [object, string][] = [
    [{ size: 0 }, "size: got 0, want a whole number, 1 or more"],
    [{ calls: 1.5 }, "calls: got 1.5, want a whole number, 1 or more"],
    [{ wait: -1 }, "wait: got -1, want a duration, 0 or more"],
    [{ wait: Infinity }, "wait: got Infinity, want a duration, 0 or more"],
    [{ sise: 5 }, 'unknown option "sise": did you mean "size"?'],
  ];
  for (const [options, want] of cases) {
    assert.throws(() => collector(double, options), { message: `collector(): ${want}` });
  }
  await assert.rejects(collector(double)(1, 1 as never), /got 1 as the attempt/);
});

test("tasks share calls, and each gets its own outcome", async (t) => {
  const { fn, calls } = gate(t);
  const { submit, worker } = serveCollector(t, collector(fn, { size: 4, wait: "1h" }));
  assert.deepEqual(await outcomes(await submit(1, 2, 13, 4)), [2, 4, "invalid row", 8]);
  assert.deepEqual([calls, worker.lines.filter((line) => line.includes("warning"))], [[[1, 2, 4, 13]], []]);
});

test("a thrown error kills only the task that causes it, also if the handler does not pass its attempt", async (t) => {
  const calls: string[] = [];
  const collect = collector((items: number[]) => {
    calls.push([...items].sort((a, b) => a - b).join());
    return items.includes(13) ? Promise.reject(new Permanent("invalid row")) : double(items);
  }, { size: 3, wait: "1h" });
  const { submit } = serveCollector(t, (item) => collect(item), { maxAttempts: 2, backoff: [0.001, 0.001] });
  assert.deepEqual(await outcomes(await submit(1, 13, 3)), [2, "invalid row", 6]);
  // The other calls depend on when the retries arrive.
  assert.deepEqual([calls[0], calls.filter((items) => items === "13")], ["1,3,13", ["13"]]);
});

test("last retries share calls while they succeed", async () => {
  const calls: number[][] = [];
  const collect = collector(async (items: number[]) => {
    calls.push(items);
    if (items.includes(13)) throw new RangeError("bad");
  }, { size: 3, wait: "1h" });
  const attempt = { failures: 2, isLast: true, deadline: Infinity, host: { slots: 6 }, assignment: {}, applyRetryRules: (e: unknown) => e } as unknown as Attempt;
  const retry = (...items: number[]) => Promise.all(items.map((item) => collect(item, attempt).catch((e: Error) => e.constructor)));
  await retry(1, 2);
  assert.deepEqual(await retry(4, 5, 6, 7, 13), [undefined, undefined, undefined, Snooze, Snooze]);
  assert.deepEqual(await retry(7, 13), [undefined, RangeError]);
  assert.deepEqual(calls, [[1], [2], [4, 5, 6], [7, 13], [7], [13]]);
});

test("the calls of last retries that already wait double", async () => {
  const calls: number[][] = [];
  const collect = collector((items: number[]) => void calls.push(items), { size: 8, wait: "1h" });
  const attempt = { failures: 2, isLast: true, deadline: Infinity, host: { slots: 16 }, assignment: {} } as unknown as Attempt;
  await Promise.all([0, 1, 2, 3, 4, 5, 6, 7].map((item) => collect(item, attempt)));
  assert.deepEqual(calls, [[0], [1, 2], [3, 4, 5, 6], [7]]);
});

test("a stopped task waits for its call, and a waiting item is dropped", async (t) => {
  const { fn, calls, signals, open } = gate(t);
  const { submit, running } = serveCollector(t, collector(fn, { size: 2, wait: "1h" }));
  const sent = await submit(0, 1);
  await until(() => calls.length > 0, "the call");
  sent.push(...(await submit(2)));
  await until(() => running.has(2), "the third handler");
  await sent[0]!.cancel();
  await sent[2]!.cancel();
  await until(() => !running.has(2), "the end of the third handler");
  assert.deepEqual([running.get(0)?.stopping, signals[0]!.aborted], ["cancelled", false]);
  open();
  assert.deepEqual(await outcomes([...sent, ...(await submit(3, 4))]), ["TaskCancelled", 2, "TaskCancelled", 6, 8]);
  assert.deepEqual(calls, [[0, 1], [3, 4]]);
});

test("a hung call is aborted and no longer counts when its tasks have stopped", async (t) => {
  const { fn, calls, signals } = gate(t);
  const { submit, running } = serveCollector(t, collector(fn, { size: 1 }));
  const [hung] = await submit(0);
  await until(() => calls.length > 0, "the call");
  const behind = await submit(1);
  await hung!.cancel();
  assert.deepEqual([await outcomes(behind), signals[0]!.aborted, [...running.keys()]], [[2], true, [0]]);
});

test("a task that has timed out waits for its call, and succeeds with it", async (t) => {
  const before = HUNG.seconds;
  HUNG.seconds = 0.1;
  t.after(() => (HUNG.seconds = before));
  const { fn, calls, signals, open } = gate(t);
  const { submit } = serveCollector(t, collector(fn, { size: 3, wait: "1h" }), { timeout: 2, maxAttempts: 1 });
  const sent = await submit(0, 1, 13);
  await until(() => signals[0]?.aborted === true, "the timeouts");
  await setTimeout(1000); // in which the handlers could count as hung
  open();
  assert.deepEqual([(await outcomes(sent)).slice(0, 2), (await sent[2]!.record()).state, calls], [[0, 2], "DEAD", [[0, 1, 13]]]);
});

test("an item is snoozed at half its timeout", async (t) => {
  const { fn, calls, open } = gate(t);
  const { record, submit, worker } = serveCollector(t, collector(fn, { size: 1 }), { maxAttempts: 1 });
  await submit(0);
  await until(() => calls.length > 0, "the call");
  const behind = await record.using({ timeout: 2 }).submit(1);
  await until(() => worker.lines.some((line) => line.includes("the collector is busy with other calls")), "the snooze");
  open();
  assert.deepEqual([await outcomes([behind]), calls], [[2], [[0], [1]]]);
});

test("a shutdown releases waiting items", async (t) => {
  const { fn, calls } = gate(t);
  const options = { queue: "released", maxAttempts: 1 };
  const { submit, running, worker } = serveCollector(t, collector(fn, { size: 2, wait: "1h" }), options, { drainTimeout: 0 });
  const sent = await submit(1);
  await until(() => running.has(1), "the handler");
  await worker.stop();
  serveCollector(t, collector(fn, { size: 1 }), options);
  assert.deepEqual([await outcomes(sent), calls], [[2], [[1]]]);
});

test("too few slots cause one warning", async (t) => {
  const { submit, worker } = serveCollector(t, collector(double, { size: 10, calls: 2 }));
  await outcomes(await submit(1, 2));
  const want = "warning: collector double needs 30 slots to fill its calls, and the worker has 16: add slots, or lower its size";
  assert.deepEqual(worker.lines.filter((line) => line.includes("warning")), [want]);
});

test("a step's item is collected once", async (t) => {
  const { fn, calls } = gate(t);
  const collect = collector(fn, { size: 2, wait: "1h" });
  const flow = task("stepping", { queue: "stepping" }, async (item: number, attempt) => {
    const first = await attempt.step("insert", () => collect(item, attempt));
    await attempt.sleep("nap", 0.01);
    return first;
  });
  serve(t, [flow]);
  assert.deepEqual([await Promise.all([flow.run(1), flow.run(2)]), calls], [[2, 4], [[1, 2]]]);
});

test("a call has a span with links", async (t) => {
  const started: { name: string; options: any; parent: unknown; ended: boolean }[] = [];
  const startSpan = (name: string, options: unknown, parent: unknown) => {
    const span = { name, options, parent, ended: false };
    const traceId = String(started.push(span)).padStart(32, "0");
    const spanContext = () => ({ traceId, spanId: "1".repeat(16), traceFlags: 1 });
    return { spanContext, setAttributes: () => 0, setStatus: () => 0, recordException: () => 0, end: () => (span.ended = true) };
  };
  const trace = { getTracer: () => ({ startSpan }), setSpan: () => "span", setSpanContext: () => "remote" };
  traceWith({ trace, context: { active: () => "active", with: (_, act) => act() }, ROOT_CONTEXT: "root", createTraceState: () => undefined });
  t.after(() => traceWith(undefined));
  await outcomes(await serveCollector(t, collector(double, { size: 2, wait: "1h" })).submit(1, 2));
  const [call, ...more] = started.filter(({ name }) => name === "taskraft.collect");
  assert.deepEqual([call!.parent, call!.ended, call!.options.attributes, more], ["root", true, { "taskraft.tasks": 2 }, []]);
  const linked = call!.options.links.map(({ context }: any) => started[Number(context.traceId) - 1]!.name);
  assert.deepEqual(linked, ["taskraft.submit", "taskraft.submit"]);
});

test("inline mode does not wait for more items", async (t) => {
  const doubled = task("doubled", collector(double, { wait: "1h" }));
  t.after(inline([doubled]).close);
  assert.equal(await doubled.run(4), 8);
});
