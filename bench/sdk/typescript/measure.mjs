// measure.mjs SYSTEM ROW WARMUP SECONDS: measures one row for one system, and prints the figure. A note may follow it.
//
// measure.mjs SYSTEM work (or workOnWorkflows) runs the worker that a row starts. BENCH_SERVERS has the servers'
// addresses, and BENCH_QUEUE an unused queue.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { checked } from "./workflow.mjs";

const CALLERS = 64;
const SLOTS = 32;
const MOST_WAITING = 150_000;
const WORKFLOW_CALLERS = [64, 256, 1024];

const [script, name, row] = process.argv.slice(1);
const [warmup, seconds] = process.argv.slice(4).map(Number);
const system = await import(`./${name}.mjs`);
const now = () => performance.now() / 1000;

async function withWorker(measure, work = "work") {
  const worker = spawn(process.execPath, [script, name, work], { stdio: ["ignore", 2, 2] });
  const exited = once(worker, "exit");
  try {
    return await Promise.race([measure(), exited.then(() => Promise.reject(new Error("the worker has exited")))]);
  } finally {
    worker.kill("SIGKILL");
    await exited;
  }
}

/** Fills the queue, and returns how many tasks a second one worker takes from it. */
async function drainRate() {
  let total = 0;
  for (const end = now() + seconds; total < MOST_WAITING && now() < end; total += 1000) {
    await system.fill(1000);
  }
  async function until(left, limit) {
    for (const end = now() + limit; ; await setTimeout(20)) {
      const waiting = await system.waiting();
      if (waiting <= left || now() >= end) {
        return [waiting, now()];
      }
    }
  }
  return withWorker(async () => {
    await until(total - 1, 60);
    const [first, start] = await until(0.75 * total, warmup);
    const [last, end] = await until(0.1 * total, seconds);
    return (first - last) / (end - start);
  });
}

async function medianRoundTrip() {
  const roundTrip = await system.roundTrips();
  return medianTime(async () => {
    if ((await roundTrip()) !== 1) {
      throw new Error("the result is wrong");
    }
  });
}

async function medianTime(call) {
  await call(); // waits until the worker has started
  const took = [];
  const start = now() + warmup;
  for (let before = now(); before < start + seconds || took.length === 0; before = now()) {
    await call();
    if (before >= start) {
      took.push(now() - before);
    }
  }
  return 1000 * took.toSorted((a, b) => a - b)[took.length >> 1];
}

async function submitRate() {
  const start = now() + warmup;
  let count = 0;
  async function caller() {
    for (await system.submit(); now() < start + seconds; await system.submit()) {
      count += now() >= start;
    }
  }
  await Promise.all(Array.from({ length: CALLERS }, caller));
  return count / seconds;
}

/** Returns the calls per second. Results can arrive in waves, so the time runs until the last call has returned. */
async function callRate(call, callers, duration) {
  const start = now();
  let count = 0;
  async function caller() {
    for (; now() < start + duration; count++) {
      await call();
    }
  }
  await Promise.all(Array.from({ length: callers }, caller));
  return count / (now() - start);
}

/** Returns the highest rate of any number of callers, followed by all rates. */
async function bestRate(call) {
  await call(); // waits until the worker has started
  await callRate(call, CALLERS, warmup);
  const rates = [];
  for (const callers of WORKFLOW_CALLERS) {
    rates.push(await callRate(call, callers, seconds));
  }
  return `${Math.max(...rates)} ${rates.map((rate, i) => `${WORKFLOW_CALLERS[i]} callers: ${Math.round(rate)}/s`).join(", ")}`;
}

function withWorkflows(measure) {
  const run = async () => measure(checked(await system.workflows()));
  return system.workOnWorkflows ? withWorker(run, "workOnWorkflows") : run();
}

if (row === "work") {
  system.work(SLOTS);
} else if (row === "workOnWorkflows") {
  await system.workOnWorkflows(Math.max(...WORKFLOW_CALLERS));
} else {
  const rows = {
    worker: drainRate,
    "round-trip": () => withWorker(medianRoundTrip),
    submitters: submitRate,
    workflow: () => withWorkflows(medianTime),
    workflows: () => withWorkflows(bestRate),
  };
  process.stdout.write(`${await rows[row]()}\n`, () => process.exit(0)); // the clients' connections are still open
}
