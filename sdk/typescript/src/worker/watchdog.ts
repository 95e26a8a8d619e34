/** Telling a stopped handler that still runs code from a hung one. */

import * as v8 from "node:v8";

import { now } from "../core/pause.js";
import { runningTask } from "../core/tracking.js";
import type { Attempt } from "../handler/attempt.js";
import { seconds } from "../tasks/options.js";
import { hasHooks } from "../workflow/promises.js";

/** After so many seconds without a new promise, a handler counts as hung. Tests shorten it. */
export const HUNG = { seconds: 10 };

const LONGEST_TICK = 0.5; // seconds. While the event loop is blocked, no handler has had a chance to run

/** Watches the handlers of one link that were told to stop. */
export class Watchdog {
  #idle = new Map<object, number>(); // seconds, by attempt
  #lastCheck = now();
  #unhook: Function | undefined;

  /** Returns those of the running attempts whose handlers hang after a stop. Call it at each tick. */
  check(running: readonly Attempt[]): Attempt[] {
    const elapsed = Math.min(now() - this.#lastCheck, LONGEST_TICK);
    this.#lastCheck = now();
    const stopped = running.filter((attempt) => attempt.stopReason && !attempt.abandoned);
    if (stopped.length === 0) {
      this.close();
      return [];
    }
    if (hasHooks()) {
      this.#unhook ??= v8.promiseHooks.onInit(() => this.#notePromise()); // it slows down every promise, so it is on only now
    }
    this.#idle = new Map(stopped.map((attempt) => [attempt, (this.#idle.get(attempt) ?? -elapsed) + elapsed]));
    return stopped.filter((attempt) => this.#idle.get(attempt)! >= HUNG.seconds && now() >= attempt.stoppedAt + leastWait(attempt));
  }

  /** Forgets all handlers. */
  close(): void {
    this.#unhook?.();
    this.#unhook = undefined;
    this.#idle.clear();
  }

  /** Only promises count, because a timer or a socket that the handler has created may outlive its interest in them. */
  #notePromise(): void {
    const attempt = runningTask()?.attempt.deref();
    if (attempt && this.#idle.has(attempt)) {
      this.#idle.set(attempt, 0);
    }
  }
}

/**
 * Returns the seconds after a stop in which a handler does not count as hung. Without promise hooks, every handler seems
 * idle, so it gets as long again as it has run.
 */
function leastWait({ assignment, began, stoppedAt }: Attempt): number {
  return seconds(assignment.stop_grace) || (hasHooks() ? 0 : stoppedAt - began);
}
