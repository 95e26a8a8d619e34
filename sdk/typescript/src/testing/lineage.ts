/** Ending a chain of tasks that submit their successors, which would never end in a mode that skips delays. */

import type { Json } from "../core/values.js";

const MAX_DELAYED_SUCCESSORS = 20; // as of a polling job
const MAX_SUCCESSORS = 500; // as of a job that reads page after page

/** @internal The tasks that have led to a task, back to a submit from outside any handler. */
export class Lineage {
  /**
   * `kinds` includes the task's own kind. All descendants of that submit share `successors`, so that branches and
   * retries do not multiply the limits.
   */
  constructor(
    readonly kinds: ReadonlySet<string>,
    readonly successors = { count: 0 },
  ) {}

  /** Returns the lineage of a task that this task submits, or undefined if that is a successor too many. */
  extend({ kind, delay, run_at }: Json): Lineage | undefined {
    if (this.kinds.has(kind)) {
      this.successors.count++;
      const isDelayed = Number.parseFloat(delay) > 0 || run_at !== undefined;
      if (this.successors.count > (isDelayed ? MAX_DELAYED_SUCCESSORS : MAX_SUCCESSORS)) {
        return undefined;
      }
    }
    return new Lineage(new Set([...this.kinds, kind]), this.successors);
  }
}
