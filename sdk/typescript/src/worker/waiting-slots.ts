/** The warning for a worker whose handlers all wait for other tasks, which may need one of its slots. */

import type { Attempt } from "../handler/attempt.js";

const WARN_AFTER = 10; // seconds

/** @internal Warns once each time that the same handlers have filled all slots with their waits for WARN_AFTER. */
export class WaitingSlots {
  #waiting = new Set<Attempt>(); // at the last check
  #warnAt = Infinity;

  constructor(
    readonly slots: number,
    readonly log: (text: string) => void,
  ) {}

  /** Looks at the attempts of all clusters. */
  check(running: readonly Attempt[], now: number): void {
    const waiting = running.filter((attempt) => attempt.taskWaits > 0 && !attempt.assignment.broadcast);
    if (waiting.length !== this.#waiting.size || !waiting.every((attempt) => this.#waiting.has(attempt))) {
      this.#waiting = new Set(waiting);
      this.#warnAt = now + WARN_AFTER;
    }
    if (waiting.length >= this.slots && now >= this.#warnAt) {
      this.#warnAt = Infinity;
      const remedy = "call them as child tasks, ask a workflow with two signals, or add more slots";
      this.log(`warning: all ${this.slots} slots have been waiting for other tasks for ${WARN_AFTER} s, and those tasks cannot run here meanwhile: ${remedy}`);
    }
  }
}
