/**
 * Generated handlers are killed at every point, and must have the result and the effects of an undisturbed run.
 * SEEDS=1-500 selects other seeds, and DEPTH=3 larger handlers.
 */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, before, test } from "node:test";

import { type Attempt, connect, type Middleware, Snooze, task, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { TIMES } from "../dist/workflow/times.js";
import { echo, generate, type Part } from "./generated.js";
import { MASTER, TASKRAFT } from "./places.js";

const [first = 1, last = first] = (process.env.SEEDS ?? "1-40").split("-").map(Number);
const DEPTH = Number(process.env.DEPTH ?? 2);

const MODES = ["always kept", "never kept", "dropped at random", "in helpers"] as const;
type Mode = (typeof MODES)[number];

/** Each leaf and each form has few waits, and each wait can cost a release, a second run and its own attempt. */
const MAX_ATTEMPTS = 12 * 2 ** DEPTH;

TIMES.stall = 0.3; // a hand-made promise around a wait holds the slot of a second run for so long

async function inHelpers(leaf: () => Promise<unknown>): Promise<unknown> {
  const inner = async (): Promise<unknown[]> => [await leaf()];
  const [value] = await inner();
  return value;
}

/** One task. */
class Trial {
  readonly effects = new Set<string>();
  readonly decisions = new Map<string, unknown>();
  /** The compensation that has undone each piece of work. */
  readonly undoneBy = new Map<string, string>();
  readonly violations: string[] = [];
  points = 0;

  constructor(
    readonly part: Part,
    readonly mode: Mode,
    readonly killAt = 0,
  ) {}

  async run(): Promise<unknown> {
    const queue = this.mode === "never kept" ? "unkept" : "generated";
    const sent = await generated.using({ queue }).submit(trials.push(this) - 1);
    const result = await sent.result({ timeout: 60 });
    const { attempts } = await sent.get();
    assert.ok(attempts <= MAX_ATTEMPTS, `${this.mode}: ${attempts} attempts`);
    return { result, effects: [...this.effects].sort(), violations: this.violations };
  }

  handle(attempt: Attempt): Promise<unknown> {
    // An effect may be repeated only by a later run, and only if its step was not recorded.
    const done = new Set<string>(attempt.assignment.steps?.map(({ name }: { name: string }) => name));
    return this.part({
      attempt,
      call: (leaf) => (this.mode === "in helpers" ? inHelpers(leaf) : leaf()),
      point: () => void (++this.points === this.killAt && runs.get(attempt)!.kill()),
      effect: (name) => {
        if (done.has(name)) {
          this.violations.push(`${name} was repeated`);
        }
        if (name.includes("rejected")) {
          this.violations.push(name);
        }
        done.add(name);
        this.effects.add(name);
      },
      undone: (work, compensation) => {
        if ((this.undoneBy.get(work) ?? compensation) !== compensation) {
          this.violations.push(`${work} was undone twice`);
        }
        this.undoneBy.set(work, compensation);
      },
      decided: (name, value) => {
        if (this.decisions.has(name) && JSON.stringify(this.decisions.get(name)) !== JSON.stringify(value)) {
          this.violations.push(`${name} was decided differently`);
        }
        this.decisions.set(name, value);
      },
    });
  }
}

const trials: Trial[] = [];
const runs = new WeakMap<Attempt, { mode: Mode; kill(): void }>();
const generated = task("generated", { queue: "generated", maxAttempts: 1 }, (trial: number, attempt) => trials[trial]!.handle(attempt));

/** Ends a run under its handler. As after a crash, the steps that are running are not recorded. */
const killer: Middleware = (trial, attempt, next) =>
  new Promise((resolve, reject) => {
    runs.set(attempt, { mode: trials[trial as number]!.mode, kill: () => reject(new Snooze(0)) });
    next().then(resolve, reject);
  });

/** Evicts half of the handlers, immediately or a little later. */
function suspended({ attempt }: { attempt: Attempt }): void {
  const dice = createHash("sha256").update(`${attempt.task} ${attempt.number}`).digest().readUInt8() % 4;
  const drop = (): void => Reflect.get(attempt, "kept")?.drop();
  if (runs.get(attempt)?.mode !== "dropped at random") {
    return;
  }
  if (dice === 0) {
    queueMicrotask(drop);
  } else if (dice === 1) {
    setTimeout(drop, 3);
  }
}

let master: Master;
let workers: Worker[];
before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  connect({ masters: [master.http] });
  const options = { slots: 256, log: () => undefined };
  workers = [
    new Worker([generated], { ...options, middleware: [killer], on: { suspended } }),
    new Worker([generated], { ...options, middleware: [killer], queues: { unkept: 1 }, maxKept: 0 }),
    new Worker([echo], options),
  ];
});
after(async () => {
  await Promise.all(workers.map((worker) => worker.stop(AbortSignal.abort())));
  await master.close();
});

for (let seed = first; seed <= last; seed++) {
  const [part, shape] = generate(seed, DEPTH);
  test(`seed ${seed}: ${shape}`, async () => {
    const undisturbed = new Trial(part, "always kept");
    const want = await undisturbed.run();
    assert.deepEqual(undisturbed.violations, []);
    const compare = async (trial: Trial): Promise<void> => {
      const which = `${trial.mode}, killed at ${trial.killAt}`;
      assert.deepEqual([which, await trial.run()], [which, want]);
    };
    const killEverywhere = async (mode: Mode): Promise<void> => {
      const whole = new Trial(part, mode);
      await compare(whole);
      await Promise.all(Array.from({ length: whole.points }, (_, i) => compare(new Trial(part, mode, i + 1))));
    };
    await Promise.all(MODES.map(killEverywhere));
  });
}
