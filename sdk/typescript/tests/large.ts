/** Tasks with large values, and a worker for them. */

import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { isDeepStrictEqual } from "node:util";

import { type Attempt, type Task, task, Worker, type WorkerOptions } from "taskraft";

export const KIB = 1 << 10;
export const MIB = 1 << 20;
export const effects: unknown[] = [];
export const logged: string[] = [];
const queue = "large";

/** Returns a string whose JSON has so many bytes. */
export const text = (size: number, mark: unknown = "a"): string => String(mark).padEnd(size - 2, "x");
export const upper = (value: string): string => value.toUpperCase();
export const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

/** Compares without printing megabytes. */
export function same(got: unknown, want: unknown): void {
  assert.ok(isDeepStrictEqual(got, want), `got ${JSON.stringify(got)?.slice(0, 80)}`);
}

export function effect(size: number, mark: unknown): string {
  effects.push(mark);
  return text(size, mark);
}

export const shout = task("shout", { queue }, upper);
export const produce = task("produce", { queue }, (size: number) => effect(size, "a"));

export const collect = task("collect", { queue, backoff: [0.01, 0.01] }, async (input: { count: number; size: number; parallel?: boolean }, attempt) => {
  const steps: Promise<string>[] = [];
  for (const i of range(input.count)) {
    steps.push(attempt.step(String(i), () => effect(input.size, i)));
    await (input.parallel || steps[i]);
  }
  const found = await Promise.all(steps);
  if (attempt.number === 1) {
    throw new Error("replay");
  }
  return found.every((value, i) => value === text(input.size, i));
});

/** Appends its inputs' results in each of two rounds. */
async function append({ value, again }: { value: string; again: boolean }, { inputs, step, callTask, restart }: Attempt): Promise<string> {
  for await (const one of inputs(shout)) {
    same(upper(one.payload()), one.result());
    value = await step("grow", () => value + one.result());
  }
  value = await callTask("child", shout.call(value));
  return again ? restart({ value, again: false }) : value;
}

export const appenders = [
  task("append", { queue }, append),
  task("append-thread", { queue, isolate: "thread", module: import.meta.url }, append),
  task("append-process", { queue, isolate: "process", module: import.meta.url }, append),
];

/** Runs a worker for these tasks and those of this module until the test ends. */
export function working(t: TestContext, tasks: Task<any, unknown>[] = [], options: WorkerOptions = {}): void {
  effects.length = logged.length = 0;
  const worker = new Worker([shout, produce, collect, ...tasks], { slots: 4, log: (line) => logged.push(line), ...options });
  t.after(() => worker.stop());
}
