/** Detects hung handlers, which have been told to stop but neither return nor run any code. */

import { now } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import { seconds } from "../tasks/call.js";
import { hasHooks } from "../workflow/promises.js";
import { watchActivity } from "./activity.js";

/**
 * A stopped handler counts as hung after this time without activity. The object is mutable, so that tests can shorten
 * the time.
 */
export const HUNG = { seconds: 10 };

/**
 * The most idle time that one check adds. A longer gap means that the event loop was blocked, so no handler could run.
 */
const MAX_TICK_SECONDS = 0.5;

/** Watches the handlers that were told to stop, for one worker in one cluster. */
export class Watchdog {
  #lastCheck = now();
  #unhook: (() => void) | undefined;

  /** Returns the running attempts whose handlers hang after a stop. Call it at each tick of the worker's clock. */
  check(running: readonly Attempt[]): Attempt[] {
    const elapsed = Math.min(now() - this.#lastCheck, MAX_TICK_SECONDS);
    this.#lastCheck = now();
    const stopped = running.filter((attempt) => attempt.stopReason && !attempt.abandoned && attempt.awaitedCalls === 0);
    if (stopped.length === 0) {
      this.close();
      return [];
    }
    if (hasHooks()) {
      // The hooks slow down every promise, so they are enabled only while a stopped handler is running.
      this.#unhook ??= watchActivity();
    }
    for (const attempt of stopped) {
      attempt.idleSeconds += Math.min(elapsed, now() - attempt.stoppedAt);
    }
    return stopped.filter((attempt) => attempt.idleSeconds >= HUNG.seconds && now() >= attempt.stoppedAt + graceSeconds(attempt));
  }

  /** Stops watching until the next check. */
  close(): void {
    this.#unhook?.();
    this.#unhook = undefined;
  }
}

/**
 * Returns the seconds after a stop during which a handler does not count as hung.
 *
 * If the task has a stop grace period, that period applies. Otherwise, a saga's step that cleans up after a
 * cancellation has until the attempt's timeout. Without promise hooks, every handler seems idle. A handler in such a
 * runtime gets as much time as it had run before the stop.
 */
function graceSeconds({ assignment, began, deadline, deferral, stoppedAt, stopReason }: Attempt): number {
  const ofSagaStep = stopReason === "cancelled" && deferral?.steps ? Math.max(deadline - stoppedAt, 0) : 0;
  return seconds(assignment.stop_grace) || ofSagaStep || (hasHooks() ? 0 : stoppedAt - began);
}
