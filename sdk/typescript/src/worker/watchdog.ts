/** Telling a stopped handler that still runs code from a hung one. */

import { now } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import { seconds } from "../tasks/call.js";
import { hasHooks } from "../workflow/promises.js";
import { watchActivity } from "./activity.js";

/** After so many seconds without activity, a handler counts as hung. Tests shorten it. */
export const HUNG = { seconds: 10 };

const LONGEST_TICK = 0.5; // seconds. While the event loop is blocked, no handler has had a chance to run

/** Watches the handlers of one link that were told to stop. */
export class Watchdog {
  #lastCheck = now();
  #unhook: (() => void) | undefined;

  /** Returns those of the running attempts whose handlers hang after a stop. Call it at each tick. */
  check(running: readonly Attempt[]): Attempt[] {
    const elapsed = Math.min(now() - this.#lastCheck, LONGEST_TICK);
    this.#lastCheck = now();
    const stopped = running.filter((attempt) => attempt.stopReason && !attempt.abandoned && attempt.awaitedCalls === 0);
    if (stopped.length === 0) {
      this.close();
      return [];
    }
    if (hasHooks()) {
      this.#unhook ??= watchActivity(); // it slows down every promise, so it is on only now
    }
    for (const attempt of stopped) {
      attempt.idleSeconds += Math.min(elapsed, now() - attempt.stoppedAt);
    }
    return stopped.filter((attempt) => attempt.idleSeconds >= HUNG.seconds && now() >= attempt.stoppedAt + leastWait(attempt));
  }

  /** Stops watching until the next check. */
  close(): void {
    this.#unhook?.();
    this.#unhook = undefined;
  }
}

/**
 * Returns the seconds after a stop in which a handler does not count as hung. Without promise hooks, every handler seems
 * idle, so it gets as long again as it has run. A saga's step that cleans up after a cancellation has until the attempt's timeout.
 */
function leastWait({ assignment, began, deadline, deferral, stoppedAt, stopReason }: Attempt): number {
  const ofSagaStep = stopReason === "cancelled" && deferral?.steps ? Math.max(deadline - stoppedAt, 0) : 0;
  return seconds(assignment.stop_grace) || ofSagaStep || (hasHooks() ? 0 : stoppedAt - began);
}
