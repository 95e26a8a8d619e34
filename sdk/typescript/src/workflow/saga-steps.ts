/** The running steps of sagas, which a cancellation does not interrupt. */

import type { Owner } from "./protocols.js";

/** @internal The steps of one handler that make its attempt defer a cancellation. */
export class SagaSteps {
  running = 0;
  readonly #waiting: (() => void)[] = [];

  constructor(readonly attempt: Owner) {}

  /** Resolves when a step may start, or the handler has to stop. With `inSaga`, the caller must call `end` later. */
  admit(inSaga: boolean): Promise<void> | undefined {
    const held = this.attempt.admitStep(inSaga);
    const count = (): void => void (this.running += Number(inSaga));
    if (held) {
      return held.then(count);
    }
    count();
    return undefined;
  }

  /** Notes that a step is recorded, or has failed. */
  end(): void {
    this.attempt.endSagaStep();
    if (--this.running === 0) {
      this.#waiting.splice(0).forEach((resolve) => resolve());
    }
  }

  /** Reports whether the masters' answer to a request may be due to a cancellation that waits for the running steps. */
  mayBeCancellation(outcome: string): boolean {
    return outcome === "STEP_VOID" && this.running > 0 && !this.attempt.stopReason;
  }

  /** Is called when the masters have rejected a request. A cancellation may be the cause, so the steps end first. */
  async outlast(): Promise<void> {
    if (this.running > 0 && !this.attempt.stopReason) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }
}
