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

import { permanentIn } from "../core/intentions.js";
import type { Json } from "../core/values.js";
import { FAILED_COMPENSATION, NESTED } from "./history.js";

/** The maximum number of steps that the entry for a failed compensation lists. */
const MAX_LISTED_STEPS = 256;

/** @internal One call of a compensation. */
export class CompensationCall {
  /** Whether a replay makes this call at the place of an earlier failure. */
  isLate = false;
  /** The steps inside the compensation that have thrown their recorded failures, with those errors. */
  readonly #failedSteps: [step: string, error: unknown][] = [];
  /** For each inner step that is running or has succeeded, the length of `#failedSteps` at its start. */
  readonly #failuresAtStart = new Map<string, number>();
  #failure: { error: unknown } | undefined;

  /** Notes that the compensation calls a step. */
  noteStart(step: string): void {
    this.#failuresAtStart.set(step, this.#failedSteps.length);
  }

  /** Notes that a step throws any error. */
  noteError(step: string): void {
    this.#failuresAtStart.delete(step);
  }

  /** Notes that a step throws its recorded failure. */
  noteFailure(step: string, error: unknown): void {
    this.#failedSteps.push([step, error]);
  }

  /** Throws if the compensation has failed. A branch that it has left behind must then start no fallback. */
  checkRunning(): void {
    if (this.#failure) {
      throw this.#failure.error;
    }
  }

  /**
   * Notes the compensation's permanent failure, and converts its failed try to the entry that records that.
   *
   * A manual retry keeps a failure after which a step has started that has not failed, because that may be a fallback,
   * unless the compensation has thrown that failure again. The entry lists the kept steps after an empty name.
   */
  fail(failedTry: Json, error: unknown): Json {
    this.#failure = { error };
    const reasons: unknown[] = [permanentIn(error), ...(error instanceof AggregateError ? error.errors : [])];
    const handled = this.#failuresAtStart.values().reduce((a, b) => Math.max(a, b), 0);
    const repeated: string[] = [];
    const kept: string[] = [];
    for (const [i, [step, failure]] of this.#failedSteps.entries()) {
      (i >= handled || reasons.includes(failure) ? repeated : kept).push(step);
    }
    const fields = [FAILED_COMPENSATION, ...repeated.slice(0, MAX_LISTED_STEPS)];
    if (kept.length > 0) {
      fields.push("", ...kept.slice(0, MAX_LISTED_STEPS));
    }
    return { ...failedTry, result: Buffer.from(fields.join("\0")).toString("base64"), content_type: NESTED };
  }
}
