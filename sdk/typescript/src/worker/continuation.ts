/**
 * Detects when the code after an `await` has finished. A Go or Python program exits when its main function returns.
 * Node keeps running while any timer or socket remains, and cannot tell whether they belong to a handler or to the
 * application's cleanup.
 */

import { createHook, executionAsyncId } from "node:async_hooks";
import { clearInterval, setImmediate, setInterval } from "node:timers";

import { now } from "../core/pause.js";

/**
 * How long the code must have been idle to count as finished. This gives callbacks that it has not awaited, such as a
 * logger's last writes, time to run.
 */
const IDLE_SECONDS = 4;
const POLL_MILLISECONDS = 250;

/**
 * @internal Resolves immediately, and calls `finished` when the code that awaits the returned promise has no pending
 * promise or timer left. In a runtime without async hooks, `finished` is never called. The check does not keep the
 * process alive.
 */
export function afterContinuation(finished: () => void): Promise<void> {
  // The async resources that the awaiting code has created, directly or in their callbacks.
  const descendants = new Set<number>();
  // The descendants that are unresolved promises or active timers.
  const pending = new Set<number>();
  let resuming = false;
  let observed = false;
  let activeAt = now();

  const hook = createHook({
    init(id: number, type: string): void {
      observed = true;
      if (resuming || descendants.has(executionAsyncId())) {
        descendants.add(id);
        if (type === "PROMISE" || type === "Timeout") {
          pending.add(id);
        }
      }
    },
    before(id: number): void {
      if (descendants.has(id)) {
        activeAt = now();
      }
    },
    promiseResolve(id: number): void {
      pending.delete(id);
    },
    destroy(id: number): void {
      descendants.delete(id);
      pending.delete(id);
    },
  });

  // The continuation starts in the microtasks between these two callbacks, where no other code runs.
  return new Promise((resolve) => {
    setImmediate(() => {
      hook.enable();
      resuming = true;
      resolve();
    });
    setImmediate(() => {
      resuming = false;
      const poll = setInterval(() => {
        if (observed && pending.size === 0 && now() - activeAt >= IDLE_SECONDS) {
          clearInterval(poll);
          hook.disable();
          finished();
        }
      }, POLL_MILLISECONDS).unref();
    });
  });
}
