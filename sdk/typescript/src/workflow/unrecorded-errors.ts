/**
 * This module tracks step errors that are not recorded in the history. A replay runs such a step again, and may get
 * another outcome, so the handler must not start new operations after the error.
 */

import { CannotRun, Permanent, RetryAfter, Snooze, TaskraftError, Unwell } from "../core/errors.js";
import { intentionIn } from "../core/intentions.js";
import { errorToText } from "./failure.js";
import type { Frontier } from "./frontier.js";
import type { Sagas } from "./unfinished-sagas.js";
import type { Durable } from "./wait.js";

/** @internal A call of a step that has failed without a record. */
export interface UnrecordedError {
  readonly step: string;
  readonly error: unknown;
  readonly promise: Durable<unknown>;
  /** The history entries that the run had not reached when the step failed. */
  readonly frontier: Frontier;
}

/** @internal The unrecorded errors of one run of a handler. */
export class UnrecordedErrors {
  readonly #byStep = new Map<string, UnrecordedError>();

  constructor(readonly sagas: Sagas) {}

  get isEmpty(): boolean {
    return this.#byStep.size === 0;
  }

  /** Remembers an error, unless its step had already lost a race. A replay does not start a step that has lost. */
  add(failure: UnrecordedError): void {
    const { step, promise } = failure;
    if (promise.abandoned) {
      this.#byStep.delete(step);
    } else {
      this.#byStep.set(step, failure);
    }
  }

  has(step: string): boolean {
    return this.#byStep.has(step);
  }

  /** Forgets a step's error, because a later call of the step is being recorded. */
  delete(step: string): void {
    this.#byStep.delete(step);
  }

  /**
   * Returns an error that keeps the handler from starting new operations, or undefined if there is none. Errors that no
   * longer block the handler are forgotten. An error in an abandoned saga counts only if the handler awaits that saga
   * again.
   */
  blocking(): UnrecordedError | undefined {
    for (const failure of this.#byStep.values()) {
      const { step, promise, frontier } = failure;
      // A replay starts neither a step of a failed saga, nor the loser of a Promise.any.
      const neverRunsAgain = promise.block?.closed === true || (promise.outdone && !promise.awaited);
      if (neverRunsAgain || frontier.isCrossed) {
        this.#byStep.delete(step);
      } else if (!this.sagas.isInAbandoned(promise.block)) {
        return failure;
      }
    }
    return undefined;
  }
}

/**
 * @internal Returns the error that fails an attempt whose handler has tried to continue after an unrecorded error.
 * `next` describes the operation that the handler has tried to start.
 */
export function explainUnrecorded({ step, error }: Pick<UnrecordedError, "step" | "error">, next: string): unknown {
  const intention = intentionIn(error);
  if ([RetryAfter, Snooze, CannotRun, Unwell].some((type) => intention instanceof type)) {
    return error; // these errors specify what happens to the task, so they are passed on unchanged
  }
  const problem = `step "${step}" failed without a retry policy: ${errorToText(error)}\nA replay would run it again, so the handler cannot continue with ${next}.`;
  const remedy = "Catch the error inside the step and return a value, or give the step a policy such as { maxAttempts: 1 } and catch StepFailed.";
  const type = intention instanceof Permanent ? Permanent : TaskraftError;
  return new type(`${problem} ${remedy}`, { cause: error });
}
