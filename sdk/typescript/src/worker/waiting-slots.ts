/**
 * Warns about a possible deadlock: all of a worker's handlers wait for other tasks, which may need one of its slots.
 */

import type { Attempt } from "../handler/attempt.js";

/** How long all slots must have been waiting before the warning is logged. */
const WARN_AFTER_SECONDS = 10;

/**
 * @internal Logs a warning if every slot holds a handler that waits for another task, and those handlers have not
 * changed for WARN_AFTER_SECONDS. The warning is repeated only after the handlers have changed.
 */
export class WaitingSlots {
  /** The attempts that were waiting at the last check. */
  #waiting = new Set<Attempt>();
  #warnAt = Infinity;

  constructor(
    readonly slots: number,
    readonly log: (text: string) => void,
  ) {}

  /** Checks the running attempts of all clusters, and logs the warning if it is due. */
  check(running: readonly Attempt[], now: number): void {
    const waiting = running.filter((attempt) => attempt.taskWaits > 0 && !attempt.assignment.broadcast);
    if (waiting.length !== this.#waiting.size || !waiting.every((attempt) => this.#waiting.has(attempt))) {
      this.#waiting = new Set(waiting);
      this.#warnAt = now + WARN_AFTER_SECONDS;
    }
    if (waiting.length >= this.slots && now >= this.#warnAt) {
      this.#warnAt = Infinity;
      const remedy = "call them as child tasks, ask a workflow with two signals, or add more slots";
      this.log(`warning: all ${this.slots} slots have been waiting for other tasks for ${WARN_AFTER_SECONDS} s, and those tasks cannot run here meanwhile: ${remedy}`);
    }
  }
}
