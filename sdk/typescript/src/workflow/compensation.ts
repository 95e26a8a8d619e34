/**
 * This module describes one call of a compensation, and builds the history entry for the call's permanent failure.
 *
 * That entry is a failed try that no replay delivers. It tells the masters which steps inside the compensation a manual
 * retry has to run again. All SDKs write the same entry.
 *
 * A replay calls a failed compensation again, and that call is late: its result and its steps are recorded behind the
 * handler's later work, so their positions say nothing about the handler's progress. The marker "NAME (runs again)"
 * therefore keeps the place at which the handler has received the failure. Unlike the entry, it outlasts a manual retry.
 */

import type { Permanent } from "../core/errors.js";
import { permanentIn } from "../core/intentions.js";
import type { Json } from "../core/values.js";
import { FAILED_COMPENSATION, NESTED } from "./history.js";

/** The maximum number of steps that the entry for a failed compensation lists. */
const MAX_LISTED_STEPS = 256;

/** @internal One call of a compensation. */
export class CompensationCall {
  /** Whether a replay makes this call at the place of an earlier failure. */
  isLate = false;
  /** What to append to the text of the compensation's error. `toEntry` sets it. */
  advice = "";
  /** The steps inside the compensation that have thrown their recorded failures, with those errors. */
  readonly #failedSteps: [step: string, error: unknown][] = [];
  /** How many of `#failedSteps` came before the last step that has succeeded. */
  #handledCount = 0;

  /** Notes that a step has returned. */
  noteSuccess(): void {
    this.#handledCount = this.#failedSteps.length;
  }

  /** Notes that a step throws its recorded failure. */
  noteFailure(step: string, error: unknown): void {
    this.#failedSteps.push([step, error]);
  }

  /**
   * Converts the compensation's failed try to the entry that records a permanent failure.
   *
   * A manual retry keeps the failures that a success has followed, because that may be a fallback, unless `reason` is
   * their error. The entry lists those steps after an empty name.
   */
  toEntry(failure: Json, reason: Permanent): Json {
    const repeated: string[] = [];
    const kept: string[] = [];
    for (const [i, [step, error]] of this.#failedSteps.entries()) {
      (i >= this.#handledCount || permanentIn(error) === reason ? repeated : kept).push(step);
    }
    const fields = [FAILED_COMPENSATION, ...repeated.slice(0, MAX_LISTED_STEPS)];
    if (kept.length > 0) {
      fields.push("", ...kept.slice(0, MAX_LISTED_STEPS));
      this.advice = ` (step "${kept[0]}" stays failed, because a later step has succeeded: `
        + "if that was no fallback, retry the task from the failed step)";
    }
    return { ...failure, result: Buffer.from(fields.join("\0")).toString("base64"), content_type: NESTED };
  }
}
