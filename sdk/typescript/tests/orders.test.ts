/**
 * Generated handlers are cancelled at every position. Each effect happens once or is compensated once, or the task stops with
 * an explanation. SEEDS=1-500 selects other seeds, and DEPTH=3 larger handlers.
 */

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";

import { client, type Task, TaskFailed } from "taskraft";
import { inline } from "taskraft/testing";
import { endProcess } from "../dist/testing.js";
import { PATIENCE, serve, useMaster } from "./flows.js";
import { defineOrders, type Entry, fileLedger, generate, type Ledger, type Order, OUTAGE } from "./orders.js";
import { MASTER } from "./places.js";

useMaster();

const [first = 1, last = first] = (process.env.SEEDS ?? (process.env.TIER === "all" ? "1-60" : "1-8")).split("-").map(Number);
const SEEDS = Array.from({ length: last - first + 1 }, (_, i) => first + i);

function memoryLedger(): Ledger {
  const byTrial = new Map<string, Entry[]>();
  const read = (trial: string): Entry[] => byTrial.get(trial) ?? byTrial.set(trial, []).get(trial)!;
  return { write: (entry) => void read(entry.trial).push(entry), read };
}

/** Returns what is wrong with the ledger of a finished trial. After a crash, a step that was not recorded may run again. */
function findViolations(entries: Entry[], crashes: boolean): string[] {
  const named = (word: Entry["word"]): string[] => entries.filter((entry) => entry.word === word).map(({ name }) => name);
  const [done, undone] = [named("do"), named("undo")];
  const violations = named("repeat").map((name) => `${name} has run again after it was recorded`);
  const check = (isViolated: boolean, text: string): void => void (isViolated && violations.push(text));
  for (const [i, { word, name, step, effects = [] }] of entries.entries()) {
    const before = (earlier: Entry["word"]): boolean => entries.slice(0, i).some((entry) => entry.word === earlier && entry.name === name);
    if (word === "do" || word === "undo") {
      check(!crashes && before(word), `${word} ${name} has happened twice`);
      const isUndoneByOther = entries.some((entry) => entry.word === "undo" && entry.name === name && entry.step !== step);
      check(word === "undo" && isUndoneByOther, `${name} was undone by two compensations`);
      check(word === "do" && before("undo"), `${name} has followed its compensation`);
      check(word === "undo" && !crashes && !before("do"), `${name} was undone without being done`);
      check(name.startsWith("card") && done.includes(name.replace("card", "invoice")), `${name} was paid twice`);
    } else if (word === "saga" && !before("saga")) {
      const isWhole = effects.every((effect) => done.includes(effect) && !undone.includes(effect));
      const isUndone = effects.every((effect) => !done.includes(effect) || undone.includes(effect));
      check(!isWhole && !isUndone, `saga ${name} is half done`);
      check(named("lost").includes(name) && !isUndone, `saga ${name} has lost a race, and is not undone`);
      check(named("lost").includes(name) && named("completed").includes(name), `the race of saga ${name} was decided differently`);
    }
  }
  return violations;
}

/**
 * Waits for a task, and cancels it if it has stopped with an explanation. That makes its open sagas compensate. If the
 * task has died of an outage, `heal` is called, and the task is retried.
 */
async function finish(id: number, heal?: () => void): Promise<string> {
  const sent = client().task(id);
  const wait = (): Promise<unknown> => sent.result(PATIENCE).catch((e: unknown) => assert.ok(e instanceof TaskFailed, e as Error));
  const settle = async (): Promise<void> => {
    await wait();
    const record = heal && (await sent.get());
    if (record?.state === "DEAD" && record.error.includes(OUTAGE)) {
      heal!();
      await sent.retry();
      await wait();
    }
  };
  await settle();
  const { state, error, reason } = await sent.get();
  if (state === "DEAD") {
    assert.match(`${reason}: ${error}`, /failed without a retry policy: .*\n.* Catch the error inside the step|has not compensated|work left to undo|^lost/, `task ${id}`);
    await sent.cancel();
  }
  await settle();
  if (state === "DEAD" && (await sent.get()).error.includes("has not compensated")) {
    await sent.cancel(); // a kill has cut off the step that always fails, and the error advises this
    await settle();
  }
  return state;
}

/** Runs one task, checks its ledger, and returns the positions that it has passed. */
async function runTrial(definition: Task<Order, unknown>, ledger: Ledger, order: Order): Promise<string[]> {
  const { id } = await definition.submit(order);
  const state = await finish(id, order.hasOutage ? () => ledger.write({ trial: order.trial, word: "healed", name: "desk" }) : undefined);
  const named = (word: Entry["word"]): string[] => [...new Set(ledger.read(order.trial).filter((entry) => entry.word === word).map(({ name }) => name))];
  for (const child of named("task").map(Number)) {
    await (child !== id && finish(child));
  }
  const entries = ledger.read(order.trial);
  const violations = findViolations(entries, order.crashes);
  if (named("outage").length > 0 && named("healed").length === 0) {
    violations.push("a failed compensation was hidden");
  }
  if (state === "SUCCEEDED") {
    const undone = named("completed").filter((saga) => named("undo").includes(`${saga} first`));
    violations.push(...undone.map((saga) => `saga ${saga} has won a race, and is undone`));
  }
  const effects = entries.filter(({ word }) => word !== "position" && word !== "saga" && word !== "task").map(({ word, name }) => `${word} ${name}`);
  assert.deepEqual(violations, [], `VIOLATION S58: ${order.trial}, task ${id}, ${state}: ${violations.join("; ")}: ${effects.join(", ")}`);
  return named("position");
}

/** Runs the handler of a seed undisturbed, and then cancels it at each of its positions. */
async function cancelEverywhere(definition: Task<Order, unknown>, ledger: Ledger, seed: number, faults: Partial<Order> = {}): Promise<void> {
  const run = (cancelAt: string): Promise<string[]> =>
    runTrial(definition, ledger, { seed, cancelAt, crashes: false, ...faults, trial: `seed ${seed}, cancelled ${cancelAt}` });
  const positions = await run("nowhere");
  assert.ok(positions.length > 0);
  await Promise.all(positions.map(run));
}

for (const mode of ["inline", "kept", "replayed"]) {
  describe(mode, () => {
    for (const seed of SEEDS) {
      test(`seed ${seed}: ${generate(seed)[1]}`, async (t) => {
        const ledger = memoryLedger();
        const definition = defineOrders(`${mode}-${seed}`, ledger);
        if (mode === "inline") {
          t.after(inline([definition]).close);
        } else {
          serve(t, [definition], { slots: 64, ...(mode === "replayed" && { maxKept: 0 }) });
        }
        await cancelEverywhere(definition, ledger, seed);
      });
    }
  });
}

for (const mode of ["kept", "replayed"]) {
  describe(`${mode}, with compensations that fail until a retry`, () => {
    for (const seed of SEEDS) {
      test(`seed ${seed}: ${generate(seed)[1]}`, async (t) => {
        const ledger = memoryLedger();
        const definition = defineOrders(`outage-${mode}-${seed}`, ledger);
        serve(t, [definition], { slots: 64, ...(mode === "replayed" && { maxKept: 0 }) });
        await cancelEverywhere(definition, ledger, seed, { hasOutage: true });
      });
    }
  });
}

test("with workers that are killed", async (t) => {
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-orders-")), "ledger");
  writeFileSync(file, "");
  let worker: ChildProcess;
  let kills = 0;
  let isOver = false;
  const startWorker = (): void => {
    const env = { ...process.env, TASKRAFT_HTTP: `127.0.0.1:${MASTER + 2}`, ORDERS_LEDGER: file, ORDERS_EFFECTS: String(3 + ((kills * 37) % 90)) };
    worker = spawn(process.execPath, [fileURLToPath(new URL("orders.js", import.meta.url))], { env, stdio: "ignore" });
    worker.once("exit", () => {
      if (!isOver) {
        kills++;
        startWorker();
      }
    });
  };
  startWorker();
  t.after(() => {
    isOver = true;
    return endProcess(worker, "SIGKILL");
  });
  const ledger = fileLedger(file);
  const definition = defineOrders("crashing", ledger);
  for (const seed of SEEDS.filter((one) => one % 4 === 0 || SEEDS.length === 1)) {
    await cancelEverywhere(definition, ledger, seed, { crashes: true });
  }
  assert.ok(kills > 0);
});
