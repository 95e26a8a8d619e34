/** Runs middleware: the functions that wrap a worker's handlers. */

import { warn } from "../core/log.js";
import type { Attempt } from "../handler/attempt.js";

/**
 * A function that wraps every handler of a worker.
 *
 * The value that the middleware returns, or the error that it throws, is the outcome of the attempt. If the middleware
 * returns undefined, the handler's outcome applies, unless that outcome is an error that the middleware has caught.
 * Rethrow the errors that you catch, because a handler throws `Parked` in order to wait.
 *
 * @param input The task's input.
 * @param attempt The running attempt.
 * @param next Runs the remaining middleware and the handler, and resolves with their result.
 */
export type Middleware = (input: unknown, attempt: Attempt, next: () => Promise<unknown>) => unknown;

/** The promise that `next` returns. Unlike a plain promise, it records whether it was awaited. */
class Outcome extends Promise<unknown> {
  awaited = false;
  failed = false;

  static of(run: () => unknown): Outcome {
    const outcome = new Outcome((resolve) => resolve(run()));
    outcome.catch(() => (outcome.failed = true));
    outcome.awaited = false;
    return outcome;
  }

  // oxlint-disable-next-line unicorn/no-thenable -- it is a promise
  override then(fulfilled?: ((value: unknown) => unknown) | null, rejected?: ((error: unknown) => unknown) | null): Promise<any> {
    this.awaited = true;
    return super.then(fulfilled, rejected);
  }
}

/**
 * @internal Runs one middleware around `rest`. If the middleware calls `next()` without awaiting it, as is usual in
 * Express, this function awaits it, so that the task does not complete while its handler is running.
 */
export async function wrap(middleware: Middleware, input: unknown, attempt: Attempt, rest: () => unknown): Promise<unknown> {
  let outcome: Outcome | undefined;
  let returned = false;
  const value = await middleware(input, attempt, () => {
    if (returned) {
      warn("a middleware has called next() after it returned, so the handler's outcome is lost: want a promise that waits for next()");
    }
    return (outcome = Outcome.of(rest));
  });
  returned = true;
  return outcome && (!outcome.awaited || (value === undefined && !outcome.failed)) ? outcome : value;
}
