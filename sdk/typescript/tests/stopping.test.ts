/** A slow handler does not run beside its retry, a hung one is retried, and finished work counts. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { call, type Client, connect, type Task, task, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { HUNG } from "../dist/worker/watchdog.js";
import { until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";
import { project } from "./projects.js";

const hasty = { timeout: 0.2, backoff: [0.01, 0.01] } as const;
let master: Master;
let client: Client;

before(async () => {
  HUNG.seconds = 0.7;
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
});
after(() => master.close());

function startWorker(t: TestContext, handled: Task<any, unknown>): Worker {
  const worker = new Worker([handled], { drainTimeout: 0, log: () => undefined });
  t.after(() => worker.stop());
  return worker;
}

/** Starts a worker process whose task "job" has this handler. The handler creates the file "begun" first. */
function startProcess(t: TestContext, queue: string, handler: string): { begun: () => boolean; worker: ReturnType<typeof spawn> } {
  const program = `
    import { writeFileSync } from "node:fs";
    import { task, work } from "taskraft";
    await work([task("job", { queue: "${queue}" }, async () => { writeFileSync("begun", ""); ${handler} })], { drainTimeout: 0 });
    process.exit();`;
  const directory = project(t, { "worker.mjs": program });
  const worker = spawn(process.execPath, ["worker.mjs"], { cwd: directory, env: { ...process.env, TASKRAFT_HTTP: master.http }, stdio: "ignore" });
  t.after(() => worker.kill("SIGKILL"));
  return { begun: () => existsSync(join(directory, "begun")), worker };
}

test("stopped handlers", { concurrency: true }, async (all) => {
  await Promise.all([
    all.test("a slow handler runs once, and succeeds", async (t) => {
      const numbers: number[] = [];
      const bill = task("bill", { queue: "slow", ...hasty }, async (_: undefined, { number }) => {
        numbers.push(number);
        for (let row = 0; row < 20; row++) {
          await setTimeout(100);
        }
        return "billed";
      });
      const events: string[] = [];
      startWorker(t, bill).on("completed", () => events.push("completed")).on("failed", () => events.push("failed"));
      assert.deepEqual([await bill.run(), numbers, events], ["billed", [1], ["completed"]]);
    }),

    all.test("a hung handler is retried", async (t) => {
      const fetch = task("fetch", { queue: "hung", ...hasty }, (_: undefined, { number }) => (number === 1 ? new Promise(() => undefined) : number));
      startWorker(t, fetch);
      assert.equal(await fetch.run(undefined, { timeout: 9 }), 2);
    }),

    all.test("a handler that has seen the stop does not succeed", async (t) => {
      const load = task("load", { queue: "early", ...hasty }, async (uses: string, attempt) => {
        if (attempt.number === 1) {
          await (uses === "signal" ? once(attempt.signal, "abort") : until(() => attempt.stopping, "the timeout"));
        }
        return attempt.number;
      });
      startWorker(t, load);
      assert.deepEqual(await Promise.all([load.run("signal"), load.run("stopping")]), [2, 2]);
    }),

    all.test("a handler that outlasts its worker keeps its task", async (t) => {
      let runs = 0;
      let mayEnd = false;
      const migrate = task("migrate", { queue: "lingering" }, async () => {
        runs++;
        await until(() => mayEnd, "the end");
        return "migrated";
      });
      const first = startWorker(t, migrate);
      const submitted = await migrate.submit();
      await until(() => runs > 0, "the handler runs");
      await startWorker(t, migrate).known;
      await first.stop();
      assert.equal((await submitted.get()).state, "RUNNING");
      mayEnd = true;
      assert.deepEqual([await submitted.result(), runs], ["migrated", 1]);
    }),

    all.test("its task is handed back when the process exits", async (t) => {
      const { begun, worker } = startProcess(t, "exiting", "for (;;) await new Promise((resolve) => setTimeout(resolve, 10));");
      const submitted = await client.submit(call("job", 1, { queue: "exiting" }));
      await until(begun, "the handler runs");
      worker.kill("SIGTERM");
      await once(worker, "exit");
      const { state, failures } = await submitted.get();
      assert.deepEqual([state, failures], ["READY", 0]);
    }),

    all.test("a blocked event loop strands no task", async (t) => {
      const { begun } = startProcess(t, "blocked", "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);");
      const job = task("job", { queue: "blocked" }, () => "done");
      const [blocker, ...others] = await client.submitMany([job.call(), job.call()]);
      await until(begun, "the loop is blocked");
      others.push(await job.submit());
      startWorker(t, job);
      assert.deepEqual(await Promise.all(others.map((one) => one.result({ timeout: 30 }))), ["done", "done"]);
      assert.equal((await blocker!.get()).state, "RUNNING");
    }),
  ]);
});
