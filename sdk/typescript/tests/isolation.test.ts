/** Handlers that block: on the event loop, in threads and in child processes. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath, pathToFileURL } from "node:url";

import { Client, connect, task, TaskCancelled, TaskDead, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { endProcess } from "../dist/testing.js";
import { block, blocking, inProcess, inThread } from "./heavy.js";
import { alive, all, until } from "./mocks.js";
import { MASTER, REPOSITORY, SECURE, TASKRAFT } from "./places.js";
import { command, project, run } from "./projects.js";
import { SecureMaster } from "./secure.js";

const HEAVY = fileURLToPath(new URL("heavy.js", import.meta.url));
const directory = mkdtempSync(join(tmpdir(), "taskraft-isolation-"));
const log = (): void => undefined;
let files = 0;
let master: Master;
let client: Client;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
});
after(() => master.close());

const newFile = (): string => join(directory, String(files++));
const read = (file: string): string => (existsSync(file) ? readFileSync(file, "utf8") : "");

async function pidIn(file: string): Promise<number> {
  await until(() => read(file).includes("\n"), "the handler runs");
  return parseInt(read(file));
}

function startWorker(t: TestContext, [program, ...args]: string[], http = master.http) {
  const env = { ...process.env, HEAVY_WORKER: "yes", TASKRAFT_HTTP: http };
  const worker = spawn(program!, args, { env, stdio: "ignore" });
  t.after(() => endProcess(worker, "SIGKILL"));
  return worker;
}

describe("a blocked event loop keeps its session, and isolates work", { concurrency: true }, () => {
  const runtime = (name: string): string => join(REPOSITORY, ".tools", "runtimes", "node_modules", ".bin", name);
  const bundle = async (t: TestContext, format: string, file: string): Promise<string[]> => {
    const cwd = project(t, { "heavy.js": readFileSync(HEAVY, "utf8") });
    const flags = ["--bundle", "--minify", "--keep-names", "--platform=node", `--format=${format}`, "--log-level=error"];
    await run(cwd, [command("esbuild"), "heavy.js", ...flags, `--outfile=${join(directory, file)}`]);
    rmSync(join(cwd, "node_modules"), { recursive: true });
    return [process.execPath, join(directory, file)];
  };
  const programs: Record<string, (t: TestContext) => string[] | Promise<string[]>> = {
    "on Node": () => [process.execPath, HEAVY],
    "in an ESM bundle": (t) => bundle(t, "esm", "bundle.mjs"),
    "in a CommonJS bundle": (t) => bundle(t, "cjs", "bundle.cjs"),
    "on Deno": () => [runtime("deno"), "run", "--allow-all", "--no-lock", HEAVY],
    "on Bun": () => [runtime("bun"), HEAVY],
  };
  Object.entries(programs).forEach(([name, program], i) =>
    test(name, async (t) => {
      const own = await Master.open({ program: TASKRAFT, port: MASTER + 10 + 3 * i });
      t.after(() => own.close());
      const tasks = await own.client.submitMany(Array.from({ length: 5 }, () => blocking.call(1))); // the TTL is 2 s
      const worker = startWorker(t, await program(t), own.http);
      const runs = await Promise.all(tasks.map((one) => one.result({ timeout: 60 })));
      assert.deepEqual(runs.toSorted(), [1, 2, 3, 4, 5]); // a task that has not begun may be requeued, but none runs twice
      for await (const event of own.client.events({ types: ["session_expired"], wait: false })) {
        assert.fail(`the session of ${event.workerId} has expired`);
      }
      const where = async (one: typeof inThread): Promise<any> => (await own.client.submit(one.call({ act: "where" }))).result({ timeout: 60 });
      assert.deepEqual(await where(inThread), { pid: worker.pid, isMainThread: false });
      assert.notEqual((await where(inProcess)).pid, worker.pid);
    }),
  );
});

test("the heartbeat thread uses the worker's token and TLS", async (t) => {
  const secure = await SecureMaster.open(SECURE);
  t.after(() => secure.close());
  const own = new Client({ masters: [secure.address], token: secure.token("busy", "submit:heavy", "work:heavy") });
  const worker = new Worker([blocking], { client: own, ttl: 2, log });
  const submitted = await own.submit(blocking.call(4));
  assert.equal(await submitted.result({ timeout: 60 }), 1);
  assert.deepEqual((await submitted.get()).ended.map(({ cause }) => cause), ["completed"]);
  await worker.stop();
});

test("an isolated handler is encrypted and traced like any other", async (t) => {
  const program = `
    import * as api from "@opentelemetry/api";
    import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
    import { isMainThread } from "node:worker_threads";
    import { Keys, task, traceWith, Worker } from "taskraft";
    new NodeTracerProvider().register();
    traceWith(api);
    const options = { queue: "hidden", keys: Keys.read("keys.json"), isolate: "thread", module: import.meta.url };
    const hidden = task("hidden", options, async (word, { step, sleep }) => {
      const kept = await step("keep", () => word);
      await sleep("nap", 0.01);
      return kept + " " + api.trace.getActiveSpan().spanContext().traceId;
    });
    if (isMainThread) {
      const worker = new Worker([hidden], { log() {} });
      await api.trace.getTracer("test").startActiveSpan("request", async (span) => {
        console.log((await hidden.run("psst")).replace(span.spanContext().traceId, "in the trace"));
      });
      await worker.stop();
    }`;
  const cwd = project(t, { "hidden.mjs": program });
  await run(cwd, [TASKRAFT, "key", "sealing", "keys.json"]);
  assert.equal(await run(cwd, [process.execPath, "hidden.mjs"], { TASKRAFT_HTTP: master.http }), "psst in the trace\n");
  const [record] = await all(client.tasks.list("kind=hidden"));
  assert.equal((await client.task(record!.id).get()).resultContentType, "application/vnd.taskraft.sealed");
});

test("a collector in an isolated handler warns that it cannot fill its calls", async (t) => {
  const program = `
    import { isMainThread } from "node:worker_threads";
    import { collector, task, Worker } from "taskraft";
    const double = collector(function double(numbers) {
      return numbers.map((number) => 2 * number);
    });
    const options = { queue: "alone", isolate: "thread", module: import.meta.url };
    const alone = task("alone", options, (number, attempt) => double(number, attempt));
    if (isMainThread) {
      const worker = new Worker([alone], { log: console.log });
      console.log("result:", await alone.run(21));
      await worker.stop();
    }`;
  const output = await run(project(t, { "alone.mjs": program }), [process.execPath, "alone.mjs"], { TASKRAFT_HTTP: master.http });
  assert.match(output, /warning: collector double cannot fill its calls, .*: remove the option isolate/);
  assert.match(output, /result: 42/);
});

test("a result does not wait for the other handlers that block", async (t) => {
  const order: string[] = [];
  const slow = task("slow", { queue: "turns" }, () => {
    order.push("handler");
    setImmediate(() => order.push("turn"));
    block(0.05);
  });
  const tasks = await client.submitMany([slow.call(), slow.call(), slow.call()]);
  const worker = new Worker([slow], { log });
  t.after(() => worker.stop());
  await Promise.all(tasks.map((one) => one.result()));
  assert.deepEqual(order.slice(0, 5), ["handler", "turn", "handler", "turn", "handler"]);
});

test("the TTL can be set, and an event loop that hangs for good gives its session up", async (t) => {
  assert.throws(() => new Worker([blocking], { ttl: 30_000 }), /ttl: got 30000, want 1 to 600 seconds/);
  const program = `
    import { task, work } from "taskraft";
    await work([task("hang", { queue: "hang" }, () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0))], { ttl: "1s", id: "hung" });`;
  const hanging = await client.submit(task("hang", { queue: "hang", timeout: 1 }, () => 0).call());
  startWorker(t, [process.execPath, join(project(t, { "hang.mjs": program }), "hang.mjs")]);
  await until(async () => (await hanging.get()).attempts > 0, "the attempt");
  assert.equal((await client.workers.get("hung")).ttl, 1);
  await until(async () => (await client.workers.get("hung")).state === "WORKER_GONE", "the session expires", 60);
});

test("the stop grace of a queue covers a handler that blocks the event loop", async (t) => {
  await client.queues.update("graceful", { stopGrace: "5m" });
  const program = `
    import { task, work } from "taskraft";
    await work([task("slow", { queue: "graceful" }, () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10_000))], { ttl: "1s" });`;
  const slow = await client.submit(task("slow", { queue: "graceful", timeout: 1, maxAttempts: 1 }, () => 0).call());
  startWorker(t, [process.execPath, join(project(t, { "slow.mjs": program }), "slow.mjs")]);
  await slow.result();
  const { startTime, endTime } = (await slow.get()).ended[0]!;
  assert.ok(endTime!.getTime() - startTime!.getTime() >= 10_000, "the attempt lasts until the handler returns");
});

for (const isolated of [inThread, inProcess]) {
  describe(isolated.kind, () => {
    let worker: Worker;
    const seen: unknown[] = [];
    before(() => {
      const middleware = [(_: unknown, __: unknown, next: () => Promise<unknown>) => next().catch((e) => Promise.reject((seen.push(e), e)))];
      worker = new Worker([isolated], { slots: 1, log, middleware });
    });
    after(() => worker.stop());
    const dead = (error: RegExp) => (e: unknown) => e instanceof TaskDead && error.test(e.error);

    for (const why of ["timeout", "cancellation"]) {
      test(`a ${why} stops a handler that computes, and frees its slot`, async () => {
        await isolated.run({ act: "where" }); // the timeout is not for the start of the isolate
        const file = newFile();
        const spinning = await isolated.using({ timeout: why === "timeout" ? 1 : 600 }).submit({ act: "spin", file });
        await pidIn(file);
        if (why === "cancellation") {
          await spinning.cancel();
        }
        await assert.rejects(spinning.result({ timeout: 60 }), why === "timeout" ? TaskDead : TaskCancelled);
        await isolated.run({ act: "where" }, { timeout: 60 });
        const written = read(file);
        await pause(100);
        assert.equal(read(file), written);
      });
    }

    test("a handler gets its signal first, and its output arrives", async () => {
      const file = newFile();
      const obeying = await isolated.submit({ act: "obey", file });
      for await (const { output } of obeying.follow()) {
        if (output[0]?.text === "waiting") {
          await obeying.cancel();
        }
      }
      assert.equal(read(file), "cancelled");
    });

    test("steps, sleeps and signals work", async () => {
      const flow = await isolated.submit({ act: "steps" });
      await flow.signal("go", "now");
      const [first, last, word] = (await flow.result({ timeout: 60 })) as [number, number, string];
      assert.deepEqual([first, last > first, word], [1, true, "now"]);
    });

    test("middleware gets the causes of an error", async () => {
      await assert.rejects(isolated.run({ act: "causes" }), TaskDead);
      const { cause } = seen.at(-1) as Error;
      assert.ok(cause instanceof AggregateError);
      const [first, second] = cause.errors;
      assert.deepEqual([first instanceof TypeError, first.message, first.code, second], [true, "refused", "ECONNREFUSED", "text"]);
      await assert.rejects(isolated.run({ act: "permanent" }), TaskDead);
      const permanent = seen.at(-1) as Error;
      assert.deepEqual([permanent.message, permanent.cause instanceof RangeError], ["no", true]);
    });

    test("errors keep their meaning", async () => {
      await assert.rejects(isolated.using({ maxAttempts: 3 }).run({ act: "permanent" }), dead(/^no\nCaused by: RangeError: too far$/));
      await assert.rejects(isolated.run({ act: "error" }), dead(/^SyntaxError: outer\nCaused by: Error: inner\n\n.*heavy\.js/));
      assert.deepEqual([(seen.at(-1) as Error).name, (seen.at(-1) as Error).message], ["SyntaxError", "outer"]);
      assert.equal(await isolated.using({ maxAttempts: 2, backoff: [600, 600] }).run({ act: "later" }, { timeout: 60 }), 2);
      await assert.rejects(isolated.run({ act: "exit" }), dead(/has exited with status 7/));
      assert.deepEqual(await isolated.run({ act: "where" }), await isolated.run({ act: "where" }));
    });
  });
}

for (const isolated of [inThread, inProcess]) {
  test(`a stray error of a finished task does not fail the next, ${isolated.kind}`, async (t) => {
    const logged: string[] = [];
    const worker = new Worker([isolated], { slots: 1, log: (text) => logged.push(text) });
    t.after(() => worker.stop());
    const sloppy = await isolated.submit({ act: "sloppy" });
    await sloppy.result();
    assert.equal(await isolated.run({ act: "next" }), "unharmed");
    assert.match(logged.join("\n"), new RegExp(`task ${sloppy.id} .* is an await missing\\? Error: forgotten`));
    await assert.rejects(isolated.run({ act: "uncaught" }), /has crashed|has exited with status 1/);
  });
}

for (const act of ["shell", "detach", "detach and obey"]) {
  test(`a process is killed with what it has started: ${act}`, async (t) => {
    const worker = new Worker([inProcess], { log });
    t.after(() => worker.stop());
    const file = newFile();
    const shell = await inProcess.submit({ act, file });
    const pid = await pidIn(file);
    await shell.cancel();
    await until(() => !alive(pid), "the end of the command");
  });
}

for (const act of ["spin", "detach"]) {
  test(`a process does not outlive its worker: ${act}`, async (t) => {
    const worker = startWorker(t, [process.execPath, HEAVY]);
    const file = newFile();
    const running = await inProcess.submit({ act, file });
    const pid = await pidIn(file);
    await endProcess(worker, "SIGKILL");
    await until(() => !alive(pid), "the end of the orphan");
    await running.cancel();
  });
}

test("a wrong module is named", async (t) => {
  assert.throws(() => task("lonely", { isolate: "thread" }, () => 1), /requires the option module/);
  const options = { queue: "wrong", maxAttempts: 1, isolate: "thread" } as const;
  const missing = task("missing", { ...options, module: join(directory, "missing.js") }, () => 1);
  const other = task("other", { ...options, module: HEAVY }, () => 1);
  const worker = new Worker([missing, other], { log });
  t.after(() => worker.stop());
  await assert.rejects(missing.run(), /cannot import file:.*missing\.js\nCaused by: .*Cannot find module/);
  await assert.rejects(other.run(), /defines no isolated task of the kind "other"/);
});

for (const isolate of ["thread", "process"] as const) {
  test(`the start of a ${isolate} uses none of the timeout, and its failure is logged`, async (t) => {
    const slowly = (name: string, rest: string) => {
      const module = `${newFile()}.mjs`;
      writeFileSync(module, `await new Promise((resolve) => setTimeout(resolve, 1500)); ${rest}`);
      return task(name, { queue: `slow-${isolate}`, timeout: 1, maxAttempts: 1, isolate, module }, () => 1);
    };
    const good = slowly(inThread.kind, `await import(${JSON.stringify(pathToFileURL(HEAVY))});`);
    const bad = slowly("broken", `throw new Error("no licence");`);
    const lines: string[] = [];
    const worker = new Worker([good, bad], { log: (line) => lines.push(line), slots: 2 });
    t.after(() => worker.stop());
    const failing = assert.rejects(bad.run(), /cannot import .*\nCaused by: Error: no licence/);
    const submitted = await good.submit({ act: "where" } as never);
    await submitted.result({ timeout: 60 });
    const causes = (await submitted.get()).ended.map(({ cause }) => cause);
    assert.deepEqual([...new Set(causes)], ["released", "completed"]);
    await failing;
    assert.match(lines.join("\n"), new RegExp(`cannot start a ${isolate} for isolated handlers: .*\nCaused by: Error: no licence`));
  });
}
