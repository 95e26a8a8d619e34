/**
 * This module rejects the steps that are still unsettled when a run ends. A concurrency limiter around those steps then
 * gets its permits back.
 */

import { setTimeout } from "node:timers";

import { Stopped } from "../core/errors.js";
import { expectLateRejection } from "./rejections.js";
import type { Durable } from "./wait.js";

// Limits on how many steps are rejected when a run ends, so that a loop that catches every error comes to a stop.
// MAX_NAMES limits the different step names, and MAX_REPEATS limits the steps that reuse a name. Further steps never
// settle.
const MAX_NAMES = 20_000;
const MAX_REPEATS = 100;

/** @internal The unsettled steps of one run of a handler. */
export class Leftovers {
  readonly #names = new Map<Durable<unknown>, string>();
  readonly #running = new Set<Durable<unknown>>();
  readonly #rejected = new Set<string>();
  #repeats = 0;
  #closed = false;

  /** Reports whether any of the waits is the backoff of a step that `close` would reject. */
  includesAny(waits: Iterable<Durable<unknown>>): boolean {
    return [...waits].some((wait) => this.#names.has(wait));
  }

  /** Whether a branch awaits any of the unsettled steps. */
  get isAwaited(): boolean {
    return [...this.#names.keys()].some((step) => step.awaited);
  }

  /** Whether no step is unsettled, and none has been rejected. */
  get isEmpty(): boolean {
    return this.#names.size + this.#rejected.size === 0;
  }

  add(step: Durable<unknown>, name: string): void {
    this.#names.set(step, name);
    this.#rejectIfClosed(step);
  }

  delete(step: Durable<unknown>): void {
    this.#names.delete(step);
  }

  /**
   * Exempts the selected steps from rejection. The next run continues these steps, so their `catch` blocks should not
   * run.
   */
  spare(which: (step: Durable<unknown>) => boolean): void {
    this.#names.forEach((_, step) => which(step) && this.delete(step));
  }

  /** Runs `work`, and delays any rejection of the step until `work` has finished. */
  async during<T>(step: Durable<unknown>, work: () => Promise<T>): Promise<T> {
    this.#running.add(step);
    try {
      return await work();
    } finally {
      this.#running.delete(step);
      this.#rejectIfClosed(step);
    }
  }

  close(): void {
    this.#closed = true;
    this.#names.forEach((_, step) => this.#rejectIfClosed(step));
  }

  #rejectIfClosed(step: Durable<unknown>): void {
    const name = this.#names.get(step);
    if (!this.#closed || name === undefined || this.#running.has(step)) {
      return;
    }
    this.delete(step);
    if (this.#rejected.has(name) ? this.#repeats++ < MAX_REPEATS : this.#rejected.size < MAX_NAMES) {
      this.#rejected.add(name);
      setTimeout(() => step.fail(expectLateRejection(new Stopped("lost"))), 1);
    }
  }
}
