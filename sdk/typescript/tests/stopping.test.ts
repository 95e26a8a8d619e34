/** A slow handler does not run beside its retry, a hung one is retried, and finished work counts. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, connect as connectSocket, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { after, before, test, type TestContext } from "node:test";
import * as timers from "node:timers";
import { setTimeout } from "node:timers/promises";

import { type Attempt, call, type Client, connect, type Task, task, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { HUNG } from "../dist/worker/watchdog.js";
import { alive, until } from "./mocks.js";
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
  const { directory, worker } = startProgram(t, program);
  return { begun: () => existsSync(join(directory, "begun")), worker };
}

function startProgram(t: TestContext, program: string): { directory: string; worker: ReturnType<typeof spawn> } {
  const directory = project(t, { "worker.mjs": program });
  const worker = spawn(process.execPath, ["worker.mjs"], { cwd: directory, env: { ...process.env, TASKRAFT_HTTP: master.http }, stdio: "ignore" });
  t.after(() => worker.kill("SIGKILL"));
  return { directory, worker };
}

/** Returns the port on which the server listens until the test ends. */
async function listen(t: TestContext, server: Server): Promise<number> {
  server.on("connection", (socket: Socket) => t.after(() => socket.destroy()));
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

/** Calls `step` 20 times from a repeating timer. */
function repeat(step: () => void): Promise<void> {
  return new Promise((resolve) => {
    let count = 0;
    const timer = setInterval(() => {
      step();
      if (++count === 20) {
        clearInterval(timer);
        resolve();
      }
    }, 100);
  });
}

/** Handlers that work for longer than a hung one is given, and create no promise meanwhile. */
const BUSY: Record<string, (attempt: Attempt) => Promise<unknown>> = {
  progress: ({ progress }) => repeat(() => progress(0.5)),
  output: ({ write }) => repeat(() => write("row")),
  stream: () => {
    const rows = new Readable({ objectMode: true, read: () => undefined });
    [...Array(20).keys(), null].forEach((row) => rows.push(row));
    return pipeline(rows, new Writable({ objectMode: true, write: (_row, _encoding, done) => void timers.setTimeout(done, 100) }));
  },
  pipe: () => once(spawn("sh", ["-c", "for i in $(seq 20); do echo row; sleep 0.1; done"]).stdout.resume(), "end"),
};

test("activity", { concurrency: true }, async (all) => {
  await Promise.all([
    ...Object.entries(BUSY).map(([name, handler]) =>
      all.test(`a handler is running while it is busy with: ${name}`, async (t) => {
        const busy = task("busy", { queue: name, ...hasty, maxAttempts: 1 }, (_: undefined, attempt) => handler(attempt).then(() => "done"));
        startWorker(t, busy);
        assert.equal(await busy.run(), "done");
      }),
    ),

    all.test("a handler hangs in spite of its repeating timer and its pooled connection", async (t) => {
      const echoPort = await listen(t, createServer((socket) => socket.on("error", () => undefined).pipe(socket)));
      const silentPort = await listen(t, createHttpServer());
      let pooled: Socket | undefined;
      const query = async (): Promise<unknown> => pooled?.write("query") && once(pooled, "data").catch(() => undefined);
      const otherUser = setInterval(() => void query(), 50);
      t.after(() => clearInterval(otherUser));
      const hang = task("hang", { queue: "leftovers", ...hasty }, async (_: undefined, { number }) => {
        if (number === 1) {
          pooled = connectSocket(echoPort, "127.0.0.1").on("error", () => undefined);
          const timer = setInterval(() => void setTimeout(1).then(query), 50);
          t.after(() => clearInterval(timer));
          await fetch(`http://127.0.0.1:${silentPort}`); // it has a timer that it keeps refreshing
        }
        return number;
      });
      startWorker(t, hang);
      assert.equal(await hang.run(undefined, { timeout: 30 }), 2);
    }),
  ]);
});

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
      await setTimeout(2000); // longer than the masters keep the session of a draining worker without a stream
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

    ...["exits", "stays"].map((how) =>
      all.test(`its subprocesses are killed, and no others, if the process ${how}`, async (t) => {
        const program = `
          import { execFile, spawn } from "node:child_process";
          import { promisify } from "node:util";
          import { task, work } from "taskraft";
          import { HUNG } from "./node_modules/taskraft/dist/worker/watchdog.js";
          HUNG.seconds = ${how === "exits" ? 1000 : 0.7};
          const other = spawn("sleep", ["100"]);
          const script = "sleep 100 & echo $$ $! " + other.pid + " >new; mv new pids; wait";
          await work([task("job", { queue: "${how}" }, () => promisify(execFile)("sh", ["-c", script]))], { drainTimeout: 0 });
          ${how === "exits" ? "process.exit();" : ""}`;
        const { directory, worker } = startProgram(t, program);
        const submitted = await client.submit(call("job", 1, { queue: how }));
        await until(() => existsSync(join(directory, "pids")), "the subprocess runs");
        const pids = readFileSync(join(directory, "pids"), "utf8").split(" ").map(Number);
        t.after(() => pids.filter(alive).forEach((pid) => process.kill(pid, "SIGKILL")));
        worker.kill("SIGTERM");
        await until(async () => (await submitted.get()).state === "READY", "the task is handed back");
        assert.deepEqual([pids.map(alive), (await submitted.get()).failures], [[false, false, true], 0]);
      }),
    ),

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
