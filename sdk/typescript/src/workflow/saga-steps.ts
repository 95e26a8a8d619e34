/** This module tracks the running steps of sagas, which a cancellation does not interrupt. */

import type { WorkflowAttempt } from "./protocols.js";

/**
 * @internal Counts the running saga steps of one handler. The attempt defers a cancellation until these steps have
 * finished.
 */
export class SagaSteps {
  running = 0;
  readonly #waiting: (() => void)[] = [];

  constructor(readonly attempt: WorkflowAttempt) {}

  /**
   * Admits a step. During a deferred cancellation, it returns a promise that resolves once the handler has been told to
   * stop. Otherwise it returns undefined. If `inSaga` is true, the caller must call `end` later.
   */
  admit(inSaga: boolean): Promise<void> | undefined {
    const held = this.attempt.admitStep(inSaga);
    const count = (): void => void (this.running += Number(inSaga));
    if (held) {
      return held.then(count);
    }
    count();
    return undefined;
  }

  /** Records that an admitted saga step has been recorded, or has failed. */
  end(): void {
    this.attempt.endSagaStep();
    if (--this.running === 0) {
      this.#waiting.splice(0).forEach((resolve) => resolve());
    }
  }

  /**
   * Reports whether the masters may have rejected a request because of a cancellation that waits for the running saga
   * steps.
   */
  mayBeCancellation(outcome: string): boolean {
    return outcome === "STEP_VOID" && this.running > 0 && !this.attempt.stopReason;
  }

  /**
   * Waits until the running saga steps have finished, unless the attempt is already stopped. A caller uses this after
   * the masters have rejected a request, because a cancellation may be the cause.
   */
  async outlast(): Promise<void> {
    if (this.running > 0 && !this.attempt.stopReason) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }
}
