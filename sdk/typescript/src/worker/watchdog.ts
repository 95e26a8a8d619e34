/** Telling a stopped handler that still runs code from a hung one. */

import { type AsyncHook, createHook } from "node:async_hooks";

import { now } from "../core/pause.js";
import { runningTask } from "../core/tracking.js";
import type { Attempt } from "../handler/attempt.js";
import { seconds } from "../tasks/options.js";

/** After so many seconds without a new promise, a handler counts as hung. Tests shorten it. */
export const HUNG = { seconds: 10 };

const LONGEST_TICK = 0.5; // seconds. While the event loop is blocked, no handler has had a chance to run

/** Watches the handlers of one link that were told to stop. In a runtime without async hooks, all of them seem hung. */
export class Watchdog {
  #idle = new Map<object, number>(); // seconds, by attempt
  #lastCheck = now();
  readonly #hook: AsyncHook;

  constructor() {
    // Only promises count, because a timer or a socket that the handler has created may outlive its interest in them.
    this.#hook = createHook({
      init: (_id, type) => {
        const attempt = type === "PROMISE" ? runningTask()?.attempt.deref() : undefined;
        if (attempt && this.#idle.has(attempt)) {
          this.#idle.set(attempt, 0);
        }
      },
    });
  }

  /** Returns those of the running attempts whose handlers hang after a stop. Call it at each tick. */
  check(running: readonly Attempt[]): Attempt[] {
    const elapsed = Math.min(now() - this.#lastCheck, LONGEST_TICK);
    this.#lastCheck = now();
    const stopped = running.filter((attempt) => attempt.stopReason && !attempt.abandoned);
    if (stopped.length === 0) {
      this.close();
      return [];
    }
    if (this.#idle.size === 0) {
      this.#hook.enable(); // it slows down every promise, so it is on only now
    }
    this.#idle = new Map(stopped.map((attempt) => [attempt, (this.#idle.get(attempt) ?? -elapsed) + elapsed]));
    return stopped.filter((attempt) => this.#idle.get(attempt)! >= HUNG.seconds && now() >= attempt.stoppedAt + seconds(attempt.assignment.stop_grace));
  }

  /** Forgets all handlers. */
  close(): void {
    if (this.#idle.size > 0) {
      this.#hook.disable();
      this.#idle.clear();
    }
  }
}
