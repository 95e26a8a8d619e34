/** Detects tasks that snooze in a tight loop. */

import { seconds } from "../core/durations.js";
import type { Attempt } from "../handler/attempt.js";
import type { Report } from "./report.js";

const SHORT_SNOOZE = 1; // seconds
const LOOP_LENGTH = 20; // short snoozes in a row
const MAX_TASKS = 10_000; // a task that finishes on another worker leaves its count behind

/** Counts the short snoozes of each task on one worker. A snooze of 0 is valid, so a loop is only logged. */
export class SnoozeLoops {
  readonly #counts = new Map<string, number>(); // by cluster and task, least recently snoozed first

  constructor(readonly log: (text: string) => void) {}

  /** Notes how an attempt has finished. */
  note(attempt: Attempt, { body }: Report): void {
    const isShort = body.snooze === true && seconds(body.retry_after) < SHORT_SNOOZE;
    if (!isShort && this.#counts.size === 0) {
      return;
    }
    const key = `${attempt.cluster} ${attempt.task}`;
    const count = (this.#counts.get(key) ?? 0) + 1;
    this.#counts.delete(key);
    if (!isShort) {
      return;
    }
    this.#counts.set(key, count);
    if (this.#counts.size > MAX_TASKS) {
      this.#counts.delete(this.#counts.keys().next().value!);
    }
    if (count === LOOP_LENGTH) {
      const loop = `task ${attempt.task}, kind ${attempt.kind}, has snoozed for less than a second ${count} times in a row`;
      this.log(`${loop}: pass the header Retry-After to Snooze as it is, because Number() makes 0 of a missing header`);
    }
  }
}
