/** Deferring a task's cancellation until the running steps of its sagas have ended: only a recorded step can be compensated. */

import { now } from "../core/pause.js";

/** @internal The seconds for which the masters wait for a stopped attempt, unless its queue has a stop_grace. */
export const LONGEST_STOP = 3600;

/** @internal The running saga steps of one attempt. That of an isolated handler is on the worker's side. */
export class Deferral {
  steps = 0;
  /** Set by a cancellation: when it waits for the steps no longer. */
  until: number | undefined;
  readonly #held: (() => void)[] = [];

  /** Notes a cancellation, and reports whether it has to wait. `grace` is the queue's stop_grace in seconds, or 0. */
  defers(grace: number): boolean {
    this.until ??= now() + (grace || LONGEST_STOP);
    return this.steps > 0;
  }

  /** Resolves when `release` is called. */
  hold(): Promise<void> {
    return new Promise((resolve) => this.#held.push(resolve));
  }

  /** Is called once the handler has been told to stop. */
  release(): void {
    this.#held.splice(0).forEach((resolve) => resolve());
  }
}
