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

import type { Json } from "../core/values.js";
import { FAILED_COMPENSATION, NESTED } from "./history.js";

/** The maximum number of steps that the entry for a failed compensation lists. */
const MAX_LISTED_STEPS = 256;

/** @internal One call of a compensation. */
export class CompensationCall {
  /** Whether a replay makes this call at the place of an earlier failure. */
  isLate = false;
  /** The steps inside the compensation that have thrown their recorded failures. */
  readonly #failedSteps: string[] = [];
  /** How many of `#failedSteps` came before the last step that has succeeded. */
  #handledCount = 0;
  #hasLastStepFailed = false;

  /** Notes that a step has ended. */
  noteOutcome(hasFailed: boolean): void {
    this.#hasLastStepFailed = hasFailed;
    if (!hasFailed) {
      this.#handledCount = this.#failedSteps.length;
    }
  }

  /** Notes that a step throws its recorded failure. */
  noteFailure(step: string): void {
    this.#failedSteps.push(step);
  }

  /**
   * Converts the compensation's failed try to the entry that records a permanent failure. The entry leaves out a step if
   * a fallback has replaced that step, and a later step has failed.
   */
  toEntry(failure: Json): Json {
    const steps = this.#failedSteps.slice(this.#hasLastStepFailed ? this.#handledCount : 0);
    const result = [FAILED_COMPENSATION, ...steps.slice(0, MAX_LISTED_STEPS)].join("\0");
    return { ...failure, result: Buffer.from(result).toString("base64"), content_type: NESTED };
  }
}
