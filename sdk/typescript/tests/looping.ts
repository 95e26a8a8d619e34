/** A long workflow, which threads and processes import. */

import { setTimeout } from "node:timers/promises";

import { type Attempt, task } from "taskraft";
import { echo } from "./generated.js";

/** Returns for how many attempts its last run has lived. */
export async function loop(attempt: Attempt): Promise<number> {
  const fences = new Set<number>();
  for (let i = 0; i < 30; i++) {
    await attempt.callTask(`child ${i}`, echo.call("a"));
    fences.add(attempt.fence);
  }
  await attempt.step("last", () => Promise.reject(new RangeError("too far")), { maxAttempts: 1 }).catch(() => undefined);
  attempt.write("done");
  return fences.size;
}

export const isolatedLoops = (["thread", "process"] as const).map((isolate) =>
  task(isolate, { queue: isolate, isolate, module: import.meta.url, maxAttempts: 1 }, (_: undefined, attempt) => loop(attempt)),
);

/** Their I/O ends after they have begun to wait. */
export const isolatedLatecomers = (["thread", "process"] as const).map((isolate) =>
  task(`late-${isolate}`, { queue: `late-${isolate}`, isolate, module: import.meta.url, maxAttempts: 1 }, (_: undefined, { step, waitSignal }) =>
    Promise.race([waitSignal("never"), setTimeout(300).then(() => step("work", () => "done"))]),
  ),
);
