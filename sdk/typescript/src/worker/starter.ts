import { setImmediate } from "node:timers";

import { now } from "../core/pause.js";

/** How long handlers may block the event loop before the starter yields. */
const TIME_SLICE_SECONDS = 0.02;

/**
 * Starts handlers, and yields to the event loop when they have blocked it for a time slice. Otherwise a CPU-bound
 * handler's result would have to wait for all handlers that were assigned with it, and so would a cancellation.
 */
export class Starter {
  readonly #waiting: (() => void)[] = [];
  #yielding = false;

  start(starts: (() => void)[]): void {
    starts.forEach((start) => this.#waiting.push(start));
    if (!this.#yielding) {
      this.#run();
    }
  }

  #run(): void {
    const end = now() + TIME_SLICE_SECONDS;
    let count = 0;
    while (count < this.#waiting.length && now() < end) {
      this.#waiting[count++]!();
    }
    this.#waiting.splice(0, count);
    this.#yielding = this.#waiting.length > 0;
    if (this.#yielding) {
      // Yield for two turns of the event loop, because reports are sent in the first turn.
      setImmediate(() => setImmediate(() => this.#run()));
    }
  }
}
