/**
 * This module defers the cancellation of a task until the running steps of its sagas have finished. An interrupted step
 * is not recorded, and only a recorded step can be compensated.
 */

import { now } from "../core/pause.js";

/** @internal How many seconds the masters wait for a stopped attempt if its queue has no `stop_grace`. */
export const DEFAULT_STOP_GRACE_SECONDS = 3600;

/**
 * @internal Delays the cancellation of one attempt until its running saga steps have finished, and holds back new steps
 * meanwhile. For an isolated handler, this object is in the worker's main thread.
 */
export class Deferral {
  /** The number of saga steps that are running. */
  steps = 0;
  /** The time at which a cancellation stops waiting for the steps. It is undefined until the task is cancelled. */
  until: number | undefined;
  readonly #held: (() => void)[] = [];

  /**
   * Records a cancellation, and returns true if the cancellation has to wait for running steps. `grace` is the queue's
   * `stop_grace` in seconds, or 0 if the queue has none.
   */
  defers(grace: number): boolean {
    this.until ??= now() + (grace || DEFAULT_STOP_GRACE_SECONDS);
    return this.steps > 0;
  }

  /** Resolves when `release` is called. */
  hold(): Promise<void> {
    return new Promise((resolve) => this.#held.push(resolve));
  }

  /** Resolves all promises from `hold`. The attempt calls this once the handler has been told to stop. */
  release(): void {
    this.#held.splice(0).forEach((resolve) => resolve());
  }
}
