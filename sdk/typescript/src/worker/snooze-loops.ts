/** Detects tasks that snooze in a tight loop. */

import { seconds } from "../core/durations.js";
import type { Attempt } from "../handler/attempt.js";
import type { Report } from "./report.js";

/** A snooze below this length counts as short. */
const SHORT_SNOOZE_SECONDS = 1;
/** This many consecutive short snoozes count as a loop. */
const LOOP_LENGTH = 20;
/** Limits the number of counters, because a task that finishes on another worker leaves its counter behind. */
const MAX_TASKS = 10_000;

/** Counts the short snoozes of each task on one worker. A snooze of 0 is valid, so a loop is only logged. */
export class SnoozeLoops {
  /** The number of consecutive short snoozes, by cluster and task. The least recently snoozed task comes first. */
  readonly #counts = new Map<string, number>();

  constructor(readonly log: (text: string) => void) {}

  /** Updates a task's counter from the report of a finished attempt, and logs a warning when it detects a loop. */
  note(attempt: Attempt, { body }: Report): void {
    const isShort = body.snooze === true && seconds(body.retry_after) < SHORT_SNOOZE_SECONDS;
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
