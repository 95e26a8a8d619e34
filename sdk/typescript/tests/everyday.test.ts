/** A plain task survives what ordinary programs do, and is not dropped or moved in time. */

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { after, before, test, type TestContext } from "node:test";

import { applySchedules, call, type Client, connect, type Json, outboxInsert, periodic, Permanent, RetryAfter, Snooze, type Task, task, traceWith, work, Worker, type WorkerOptions } from "taskraft";
import { inline, Master } from "taskraft/testing";
import { warned } from "../dist/core/log.js";
import { flatten, revive } from "../dist/isolation/flat-error.js";
import { declarations } from "../dist/worker/periodic.js";
import { Table } from "../dist/worker/table.js";
import { until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";
import { project, run } from "./projects.js";
import { NEXT_YEAR } from "./samples.js";

let master: Master;
let client: Client;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
});
after(() => master.close());

/** Returns a function that takes the warnings since its last call, as one text. */
function watchWarnings(t: TestContext): () => string {
  const texts: string[] = [];
  warned.clear();
  t.mock.method(process, "emitWarning", (text: string) => texts.push(text));
  return () => texts.splice(0).join("\n");
}

/** Starts a worker for one test, and returns its log. */
function startWorker(t: TestContext, tasks: Task<any, unknown>[], options: WorkerOptions = {}): string[] {
  const logged: string[] = [];
  const worker = new Worker(tasks, { log: (text) => logged.push(text), ...options });
  t.after(() => worker.stop());
  return logged;
}

test("counts of progress are converted", async (t) => {
  const reported: Json[] = [];
  const load = task("load", { queue: "counts" }, (_: undefined, attempt) => {
    for (const [done, total] of [[0, 0], [4, 3], [0.5, 12.5], [1n, 4n]]) {
      attempt.progressOf(done as number, total as number);
      reported.push((attempt as any).live.latest);
    }
  });
  startWorker(t, [load]);
  await load.run();
  const want = [[0, undefined, undefined], [1, "4", "4"], [0.04, undefined, undefined], [0.25, "1", "4"]];
  assert.deepEqual(reported.map(({ fraction, done, total }) => [fraction, done, total]), want);
});

test("a bigint in a result is a string, and still compiles as the handler's type", async (t) => {
  interface Invoice {
    id: bigint;
    lines: bigint[];
    paid: boolean;
  }
  const bill = task("bill", { queue: "bigints" }, (): Invoice => ({ id: 2n ** 60n, lines: [7n], paid: false }));
  startWorker(t, [bill]);
  const result = await bill.run();
  const received: { id: string; lines: string[]; paid: boolean } = result;
  result satisfies Invoice;
  // @ts-expect-error The other fields keep their types.
  result.paid satisfies string;
  assert.deepEqual(received, { id: "1152921504606846976", lines: ["7"], paid: false });
});

test("a logger or a tracer that throws harms no task", async (t) => {
  const warnings = watchWarnings(t);
  const fallback = t.mock.method(console, "error", () => undefined);
  const broken = (): never => assert.fail("broken");
  traceWith({ trace: { getTracer: broken }, context: { active: broken } } as never);
  t.after(() => traceWith(undefined));
  const job = task("job", { queue: "observed", backoff: [0.001, 0.001] }, (_: undefined, { number }) => (number === 1 ? broken() : number));
  startWorker(t, [job], { log: broken });
  assert.equal(await job.run(), 2);
  assert.deepEqual(warnings().match(/^the (option log|tracer) has failed/gm), ["the option log has failed", "the tracer has failed"]);
  assert.match(fallback.mock.calls[1]!.arguments[0], /attempt 1: AssertionError/);
});

test("a worker whose loop has died stops, and its task is requeued", async (t) => {
  const job = task("job", { queue: "crashing" }, () => 1);
  t.mock.method(Table.prototype, "nextReports", () => assert.fail("a bug"));
  t.mock.method(Table.prototype, "quiet", async () => false); // it would wait for the dead loop
  const worker = new Worker([job], { log: () => undefined });
  const stopped = new Promise((resolve) => worker.on("stopped", () => resolve(undefined)));
  const submitted = await job.submit();
  await assert.rejects(worker.done, /an internal error has stopped the worker: .*a bug/);
  await stopped;
  await until(async () => (await submitted.get()).state !== "RUNNING", "the task is requeued");
});

test("a delay is read from any form of Retry-After", (t) => {
  t.mock.method(Date, "now", () => Date.UTC(2030, 0, 6, 8, 49, 7));
  const dates = ["Sun, 06 Jan 2030 08:49:37 GMT", "Sunday, 06-Jan-30 08:49:37 GMT", "Sun Jan  6 08:49:37 2030", new Date(Date.UTC(2030, 0, 6, 8, 49, 37))];
  const delays: [number, unknown[]][] = [
    [30, [30, "30", " 30 ", "30s", 30n, "1893919777", ...dates]],
    [1, [-5, "-5", new Date(0), "Thu, 01 Jan 1970 00:00:00 GMT"]],
    [0, [0, "0"]],
    [NaN, [null, undefined, NaN, "", "soon 1", new Date(NaN)]],
  ];
  for (const [want, forms] of delays) {
    for (const form of forms) {
      assert.deepEqual([new Snooze(form as never).seconds, new RetryAfter(form as never).seconds], [want, want], String(form));
    }
  }
});

test("a snooze without a delay waits 10 s, and a step's retry uses its backoff", async (t) => {
  const hook = task("hook", { queue: "missing" }, (_: undefined, { number }) => (number === 1 ? Promise.reject(new Snooze(null)) : undefined));
  let tries = 0;
  const flow = task("flow", { queue: "missing" }, (_: undefined, { step }) =>
    step("call", () => (++tries === 1 ? Promise.reject(new RetryAfter(null)) : tries), { backoff: { base: 0.001 } }),
  );
  startWorker(t, [hook, flow]);
  const submitted = await hook.submit();
  await until(async () => (await submitted.get()).ended.length > 0, "the snooze");
  const { eligibleTime, ended } = await submitted.get();
  assert.equal(eligibleTime!.getTime() - ended[0]!.endTime!.getTime(), 10_000);
  assert.equal(await flow.run(), 2);
});

test("a loop of short snoozes is logged once", async (t) => {
  const poll = task("poll", { queue: "loops" }, (snoozes: number, { number }) => (number <= snoozes ? Promise.reject(new Snooze(0)) : undefined));
  const logged = startWorker(t, [poll]);
  const loops = (): number => logged.filter((text) => text.includes("has snoozed")).length;
  await poll.run(19);
  assert.equal(loops(), 0);
  await poll.run(45);
  assert.equal(loops(), 1);
});

test("the attempt that makes a task DEAD is an error in the log and in the events", async (t) => {
  const events: boolean[] = [];
  const deliver = task("deliver", { queue: "dying", maxAttempts: 2 }, (permanent: boolean) =>
    Promise.reject(permanent ? new Permanent("gone") : new RetryAfter(0, "busy")),
  );
  const logged = startWorker(t, [deliver], { on: { failed: ({ dead }) => events.push(dead) } });
  await assert.rejects(deliver.run(false));
  await assert.rejects(deliver.run(true));
  assert.deepEqual(events, [false, true, true]);
  const errors = logged.flatMap((text) => /^error: task \d+, kind deliver, is DEAD: (.*)\n\n +at /.exec(text)?.[1] ?? []);
  assert.deepEqual(errors, ["RetryAfter: busy", "Permanent: gone"]);
});

test("an attempt that reaches its task's deadline makes the task DEAD", async (t) => {
  const slow = task("slow", { queue: "overdue", deadline: 0.5 }, (_: undefined, { signal }) => once(signal, "abort"));
  const dead = new Promise((resolve) => startWorker(t, [slow], { on: { failed: (event) => resolve(event.dead) } }));
  await assert.rejects(slow.run(), { reason: "deadline" });
  assert.equal(await dead, true);
});

test("a warning of the masters is a TaskraftNotice", async (t) => {
  warned.clear();
  const emitted = t.mock.method(process, "emitWarning", () => undefined);
  await client.queues.update("notices", { retain: "7d" });
  assert.deepEqual(new Set(emitted.mock.calls.map((one) => one.arguments[1])), new Set(["TaskraftNotice"]));
});

test("an attempt has the worker's async context, and not that of the previous attempt", async (t) => {
  const tenant = new AsyncLocalStorage<string>();
  t.after(() => tenant.disable());
  const sync = task("sync", { queue: "tenants" }, (name: string) => tenant.enterWith(name));
  const read = task("read", { queue: "tenants" }, () => tenant.getStore());
  tenant.run("application", () => startWorker(t, [sync, read]));
  await sync.run("acme");
  assert.equal(await read.run(), "application");
});

test("a handler that ignores its signal ends with the program, but cuts no cleanup short", async (t) => {
  const program = `
    import { execFile } from "node:child_process";
    import { task, work } from "taskraft";
    const queue = process.argv[2];
    const load = task("load", { queue }, async () => {
      process.kill(process.pid, "SIGTERM");
      for (;;) await new Promise((resolve) => setTimeout(resolve, 1));
    });
    process.on("warning", (warning) => { throw warning; });
    if (queue === "listening") process.once("SIGTERM", () => setTimeout(() => { console.log("its own exit"); process.exit(); }, 13_000));
    await load.submit();
    await work([load], { drainTimeout: 0 });
    if (queue === "awaiting") await new Promise((resolve) => execFile("sleep", ["6"], resolve));
    if (queue === "timer") setTimeout(() => console.log("the cleanup is done"), 6000);
    else console.log("the cleanup is done");`;
  const directory = project(t, { "worker.mjs": program });
  const start = (queue: string): Promise<string> => run(directory, [process.execPath, "worker.mjs", queue], { TASKRAFT_HTTP: master.http });
  const [listening, ...exiting] = await Promise.all(["listening", "plain", "awaiting", "timer"].map(start));
  for (const output of exiting) {
    assert.match(output, /^the cleanup is done\n.*keep them until they end or the process exits: \d+\n.*exiting, because the handlers/s);
  }
  assert.match(listening!, /its own exit/);
  assert.doesNotMatch(listening!, /exiting/);
});

test("a submit or an update that could never run is rejected on every path", async (t) => {
  const recorder = inline();
  t.after(recorder.close);
  const limits = [{ expiresIn: 30 }, { deadline: 30 }];
  for (const late of [{ delay: 60 }, { runAt: NEXT_YEAR }].flatMap((start) => limits.map((limit) => call("remind", 1, { ...start, ...limit })))) {
    const paths = [client.submit(late), client.submitMany([late]), client.batch([late]), outboxInsert("sqlite", late), recorder.client.submit(late)];
    await Promise.all(paths.map((path) => assert.rejects(path, /never run/)));
  }
  for (const to of [client, recorder.client]) {
    const expiring = await to.submit(call("remind", 1, { expiresIn: "1h" }));
    await expiring.update({ delay: "1m" });
    await assert.rejects(expiring.update({ delay: "2h" }), /NEVER_RUNS/);
  }
});

test("a unique key belongs to its queue and kind", async (t) => {
  const recorder = inline();
  t.after(recorder.close);
  const uniqueKey = "customer-17";
  const trial = task("trial", () => 1);
  for (const to of [client, recorder.client]) {
    const scopes = [["notify", "default"], ["trial", "default"], ["notify", "staging"]] as const;
    const [notify, other, staging] = await to.submitMany(scopes.map(([kind, queue]) => call(kind, 1, { queue, uniqueKey })));
    assert.equal((await to.find(uniqueKey, { task: trial }))?.id, other!.id);
    assert.equal((await to.find(uniqueKey, { queue: "staging" }))?.id, staging!.id);
    assert.equal((await to.signalWithStart(call("notify", 1, { uniqueKey }), "go")).id, notify!.id);
    await to.signal({ uniqueKey, kind: "trial" }, "go");
    await assert.rejects(to.value({ uniqueKey }, "progress", { task: trial }), new RegExp(`task ${other!.id} `));
    for (const lookUp of [() => to.find(uniqueKey), () => to.signal({ uniqueKey }, "go"), () => to.value({ uniqueKey }, "progress")]) {
      await assert.rejects(lookUp, /KEY_AMBIGUOUS/);
    }
  }
});

test("a retry keeps a future start unless it is told not to", async () => {
  const submitted = await client.submit(call("remind", 1, { queue: "reminders", runAt: NEXT_YEAR }));
  await submitted.cancel();
  const kept = await submitted.retry();
  assert.deepEqual([kept.state, kept.eligibleTime], ["SCHEDULED", NEXT_YEAR]);
  await submitted.cancel();
  assert.equal((await submitted.retry({ changes: { keepStart: false } })).state, "READY");
  await submitted.cancel();
  assert.equal((await submitted.retry({ changes: { keepStart: false, delay: "1h" } })).state, "SCHEDULED");
});

test("a handler's submit of its own unique key creates its successor", async (t) => {
  const warnings = watchWarnings(t);
  let proceed: (() => void) | undefined;
  const sync: Task<undefined, number> = task("sync", { queue: "successors", uniqueKey: "sync-17" }, async () => {
    await new Promise<void>((resolve) => (proceed = resolve));
    return (await sync.using({ delay: "1h" }).submit()).id;
  });
  startWorker(t, [sync]);
  const first = await sync.submit();
  await until(() => proceed, "the handler runs");
  assert.equal((await sync.submit()).id, first.id);
  proceed!();
  const successor = await first.result();
  assert.notEqual(successor, first.id);
  assert.deepEqual([(await client.find("sync-17"))?.id, warnings()], [successor, ""]);
});

test("using adds to the labels, resources and callbacks of the definition", () => {
  const alert = call("alert");
  const send = task("send", { labels: { team: "mail" }, require: { gpu: "a100" }, onDead: [alert] }, () => 1);
  const spec = send.using({ labels: { tenant: 7 }, require: { zone: "eu" }, onDead: [alert, call("undo")] }).call().spec();
  assert.deepEqual([spec.labels, spec.require], [{ team: "mail", tenant: "7" }, { gpu: "a100", zone: "eu" }]);
  assert.deepEqual(spec.onDead, [{ kind: "alert" }, { kind: "undo" }]);
  assert.deepEqual(send.using({ labels: { team: undefined! } }).call().spec().labels, {});
});

test("BullMQ's names get a hint, and stay free for the program", (t) => {
  const logged = t.mock.method(console, "error", () => undefined);
  assert.throws(() => task("send", { repeat: { every: 1000 } } as never, () => 1), /unknown option "repeat": use client\(\).schedule/);
  const send: any = task("send", () => 1);
  assert.throws(() => send.add("send", {}), TypeError);
  assert.equal(send.add, undefined);
  assert.deepEqual(logged.mock.calls.map((one) => one.arguments), [["taskraft: add() is a method of BullMQ: use task.using(options).submit(input)"]]);
  send.add = 1;
  assert.equal(send.add, 1);
});

test("inline mode finds and updates a task", async (t) => {
  const tasks = inline();
  t.after(tasks.close);
  await tasks.client.submit(call("remind", 1, { uniqueKey: "booking 7", delay: -5 }));
  const found = (await tasks.client.find("booking 7"))!;
  const { spec } = await found.update({ runAt: NEXT_YEAR, priority: 3 });
  assert.deepEqual([spec!.runAt, spec!.priority], [NEXT_YEAR, 3]);
  await assert.rejects(found.update({ priority: 300 }), /changes.priority: got 300/);
  await found.cancel();
  await assert.rejects(found.update({ delay: 0 }), /NOT_CHANGEABLE/);
  assert.equal(await tasks.client.find("booking 7"), undefined);
});

test("a failed task's summary has no stack trace", async (t) => {
  const charge = task("charge", { queue: "summaries", maxAttempts: 1 }, () => Promise.reject(new RangeError("no funds", { cause: "a secret" })));
  startWorker(t, [charge]);
  await assert.rejects(charge.run(), { summary: "RangeError: no funds", error: /a secret\n\n +at / });
  const cancelled = await charge.using({ delay: "1h" }).submit();
  await cancelled.cancel("not needed");
  await assert.rejects(cancelled.result(), { summary: "not needed" });
});

test("in inline mode, a worker runs the tasks of its queues until it stops", async (t) => {
  const tasks = inline();
  t.after(tasks.close);
  const reply = (queue: string): Task<number, string> => task("reply", { queue }, (n: number) => `${queue} ${n}`);
  const [irc, xmpp] = [reply("irc"), reply("xmpp")];
  const states = (): string[] => tasks.submitted.map(({ state }) => state);
  const completed: unknown[] = [];
  const early = await irc.submit(1);
  await xmpp.submit(2);
  const worker = new Worker([irc], { log: () => undefined, middleware: [async (_input, _attempt, next) => `<${await next()}>`] });
  worker.on("completed", ({ result }) => completed.push(result));
  assert.deepEqual([await irc.run(3), await early.result()], ["<irc 3>", "<irc 1>"]);
  assert.deepEqual(completed.sort(), ["<irc 1>", "<irc 3>"]);
  await worker.stop();
  await worker.done;
  await irc.submit(4);
  assert.deepEqual(states(), ["SUCCEEDED", "READY", "SUCCEEDED", "READY"]);
  await work([xmpp], { exitWhenDone: true, log: () => undefined });
  assert.deepEqual([tasks.submitted[1]!.value, states()[3]], ["xmpp 2", "READY"]);
});

test("a failed attempt keeps its last progress", async (t) => {
  const load = task("load-badly", { queue: "last-progress", maxAttempts: 1 }, (_: undefined, attempt) => {
    for (let row = 1; row <= 80; row++) {
      attempt.progressOf(row, 100, "importing");
    }
    throw new Error("bad row");
  });
  startWorker(t, [load]);
  const submitted = await load.submit(undefined);
  await assert.rejects(submitted.result());
  const progress = (await submitted.get()).ended[0]?.progress;
  assert.deepEqual([progress?.done, progress?.total, progress?.message], [80, 100, "importing"]);
});

test("a hold survives the way from an isolated handler, and a pause has an end", async (t) => {
  const limited = task("limited", { queue: "limited" }, () => Promise.reject(revive(flatten(new Snooze("120", { hold: "queue" })))));
  startWorker(t, [limited]);
  const { id } = await limited.submit();
  await until(async () => (await client.queues.get("limited")).heldByTask === id, "the hold");
  assert.throws(() => new Snooze(1, { hold: "tenant" as never }), /want "queue" or "key"/);
  assert.equal(new Snooze(1, new Error("busy") as never).message, "Error: busy");
  assert.deepEqual((await client.queues.pause("limited", { until: NEXT_YEAR })).resumeTime, NEXT_YEAR);
});

test("periodic declares schedules, which a worker or a deployment stores", async (t) => {
  t.after(() => declarations().clear());
  const report = task("Report", { queue: "periodic" }, ({ days }: { days: number }) => days);
  assert.equal(periodic(report, "@yearly", { input: { days: 7 }, runAtCreate: true, end: NEXT_YEAR }), report);
  assert.throws(() => periodic(report, "@daily", { input: { days: 1 } }), /two schedules named "report"/);
  assert.throws(() => periodic(report, "@daily", { name: "every day", input: { days: 1 } }), /up to 128/);
  // @ts-expect-error The task needs an input.
  assert.throws(() => periodic(report, "@daily", { name: "typo", tz: "Europe/Berlin" }), /tz/);

  assert.deepEqual(await applySchedules({ app: "shop" }), ["report"]);
  await assert.rejects(applySchedules({ app: "blog" }), /another application/);
  const { app, lastTask, spec } = await client.schedules.get("report");
  assert.deepEqual([app, spec?.endTime], ["shop", NEXT_YEAR]);

  startWorker(t, [report]);
  assert.equal(await client.task(lastTask).result(), 7);
  await until(async () => (await client.schedules.get("report")).app === "*", "a worker without an application");
});

test("a schedule belongs to its code without an app, and an invalid one fails the start", async (t) => {
  t.after(() => declarations().clear());
  const purge = periodic(task("purge", { queue: "owned" }, () => undefined), "CRON_TZ=Asia/Tokyo 0 9 * * *");
  const first = new Worker([purge], { log: () => undefined });
  await first.known;
  const { app, spec, dormantSince } = await client.schedules.get("purge");
  assert.deepEqual([app, spec?.overlap, spec?.timeZone, dormantSince], ["*", "OVERLAP_LATEST", "Asia/Tokyo", undefined]);
  await first.stop();

  declarations().clear();
  startWorker(t, [purge]);
  await until(async () => (await client.schedules.get("purge")).dormantSince, "the removed schedule has stopped");

  periodic(purge, "61 * * * *");
  await assert.rejects(work([purge], { log: () => undefined }), /schedule purge .*61/);
});
