/**
 * Limits chains of tasks that submit their own successors. Inline mode skips delays, so such a chain could run forever.
 */

import type { Json } from "../core/values.js";

/** The limit for successors that have a delay, as in a job that polls. */
const MAX_DELAYED_SUCCESSORS = 20;
/** The limit for successors without a delay, as in a job that reads page after page. */
const MAX_SUCCESSORS = 500;

/**
 * @internal The ancestry of a task: the kinds of the tasks that led to it, back to a submit from outside any handler.
 */
export class Lineage {
  /**
   * `kinds` includes the task's own kind. All descendants of the original submit share the counter `successors`, so
   * that fan-outs and retries do not multiply the limits.
   */
  constructor(
    readonly kinds: ReadonlySet<string>,
    readonly successors = { count: 0 },
  ) {}

  /**
   * Returns the lineage of a task that this task submits. Returns undefined if the new task exceeds the limit on
   * successors.
   */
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
