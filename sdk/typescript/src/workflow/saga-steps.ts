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
   * Asks whether a step may start, and returns undefined if it may start now. While a cancellation waits for running
   * saga steps, the result is a promise, which resolves once the handler has been told to stop. If `inSaga` is true,
   * the caller must call `end` later.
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
   * Reports whether a cancellation may be the reason why the masters have rejected a request. The handler may not know
   * of a cancellation yet, because it is told only when its running saga steps have finished.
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
