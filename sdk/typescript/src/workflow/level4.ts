/**
 * Suspensions up to feature level 4. Those masters cannot be asked to wake a task, so a handler holds its slot while
 * it seems to await I/O, and is then dropped.
 */

import { duration } from "../core/durations.js";
import { WORKFLOWS } from "../core/feature.js";
import type { Json } from "../core/values.js";
import type { Run } from "./needs.js";
import { hasHooks } from "./promises.js";
import type { Session } from "./session.js";

/** @internal Reports whether a suspension would leave I/O behind. With a wait of no length, the task wakes immediately. */
export function wouldCutOff(running: Run, parks: Json[]): boolean {
  return running.io?.busy === true && !parks.some(({ patience }) => patience === duration(0));
}

/** @internal Returns the fields of the report that ends the attempt. */
export async function suspension(session: Session, running: Run, { start, cancel }: Json, racing: boolean): Promise<Json> {
  if (!running.io && hasHooks()) {
    await session.ask({ ask: "watch" }); // the worker watches handlers of this kind from now on
    return { snooze: true, retry_after: "0.001s", error: "runs again as a workflow" };
  }
  const [first] = start;
  const plain = first && first.kind !== "STEP_BACKOFF" && !first.index && !first.group && !first.no_inherit;
  if (plain && start.length === 1 && session.history.open.size + cancel.length === 0) {
    return { park: first };
  }
  if (!plain || racing) {
    await session.need(racing ? "a race between waits" : "waiting for a second signal of one name");
  } else if (!(await session.has())) {
    session.attempt.write(`several waits at once need feature level ${WORKFLOWS}: they take turns, in order\n`);
    return { park: first };
  }
  return { suspend: { start, cancel } };
}
