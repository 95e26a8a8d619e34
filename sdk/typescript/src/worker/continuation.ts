/**
 * Finding out when the code after an `await` has finished. A Go or Python program exits with its main function. Node
 * continues while any timer or socket is left, and cannot tell a handler's from those of the program's cleanup.
 */

import { createHook, executionAsyncId } from "node:async_hooks";
import { clearInterval, setImmediate, setInterval } from "node:timers";

import { now } from "../core/pause.js";

/** How many seconds the code must have been idle. Callbacks that it has not awaited, such as a log's last writes, get that time. */
const IDLE_TIME = 4;
const POLL_MILLISECONDS = 250;

/**
 * @internal Resolves immediately, and calls `finished` when the code that awaits it has no pending promise or timer left.
 * A runtime without async hooks never calls it. It does not keep the process alive.
 */
export function afterContinuation(finished: () => void): Promise<void> {
  const descendants = new Set<number>(); // the async resources that the code has created, directly or in their callbacks
  const pending = new Set<number>(); // those of them that are unresolved promises or active timers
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
        if (observed && pending.size === 0 && now() - activeAt >= IDLE_TIME) {
          clearInterval(poll);
          hook.disable();
          finished();
        }
      }, POLL_MILLISECONDS).unref();
    });
  });
}
