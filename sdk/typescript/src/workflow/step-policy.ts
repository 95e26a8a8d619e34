/** This module defines the retry policy of a step, and applies its backoff and its timeout. */

import { clearTimeout, setTimeout } from "node:timers";

import { type Duration, toSeconds } from "../core/durations.js";
import { Permanent } from "../core/errors.js";

/**
 * The retry policy and the timeout of one step. A try is one call of the step's function.
 *
 * Failed tries are recorded, and do not count as failed attempts of the task. The task is suspended during the backoff
 * between tries, unless the step is inside another step. The function can throw `RetryAfter` to override the backoff.
 * The step throws `StepFailed` after its last try, or as soon as the function throws `Permanent`.
 */
export interface StepPolicy {
  /** The maximum number of tries, including the first try. Default: 3. */
  maxAttempts?: number | undefined;
  /**
   * The exponential backoff between tries, in seconds or as text such as `"5m"`. `base` is the first delay, which
   * doubles after each failure up to `max`. Each delay gets ±20 % of jitter. Default: `base` is 1 s, and `max` is 10
   * minutes, or `base` if that is longer.
   */
  backoff?: { base?: Duration | undefined; max?: Duration | undefined } | undefined;
  /**
   * The time limit for one try, in seconds or as text such as `"30s"`. When it expires, the try fails, the function's
   * `signal` is aborted, and the function's result is ignored. Default: no limit.
   */
  timeout?: Duration | undefined;
}

/**
 * The function of a step. If the step has a retry policy, the function gets a `signal`, which is aborted when the try
 * times out or the attempt is stopped.
 */
export type Act<Result> = (context: { signal: AbortSignal }) => Result | Promise<Result>;

/** @internal Throws `Permanent` if the policy of a step is invalid. */
export function checkPolicy(name: string, { maxAttempts = 3, backoff = {}, timeout = 1, ...unknown }: StepPolicy): void {
  const valid = Number.isInteger(maxAttempts) && maxAttempts >= 1 && toSeconds(timeout) > 0 && toSeconds(backoff.base ?? 0) >= 0 && toSeconds(backoff.max ?? 0) >= 0;
  const dropsBackoff = typeof backoff !== "object" || Object.keys(backoff).some((key) => key !== "base" && key !== "max");
  if (!valid || dropsBackoff || Object.keys(unknown).length > 0) {
    throw new Permanent(`the policy of step "${name}" is invalid: want maxAttempts of 1 or more, backoff: { base, max } and a positive timeout`);
  }
}

/** @internal Returns the backoff in seconds, with jitter, for a try that has failed after `earlier` other failures. */
export function backoffSeconds({ backoff = {} }: StepPolicy, earlier: number): number {
  const base = toSeconds(backoff.base ?? 1);
  return Math.min(base * 2 ** Math.min(earlier, 64), toSeconds(backoff.max ?? Math.max(base, 600))) * (0.8 + 0.4 * Math.random());
}

/** @internal Makes one try. Its signal is aborted when `timeout` expires, or when `stopped` is aborted. */
export async function callWithTimeout(timeout: Duration | undefined, stopped: AbortSignal, act: (signal: AbortSignal) => Promise<unknown>): Promise<unknown> {
  const controller = new AbortController();
  const stop = (): void => controller.abort(stopped.reason);
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    const arm = (seconds: number): void => {
      timer = setTimeout(() => (seconds > 86400 ? arm(seconds - 86400) : expire()), 1000 * Math.min(seconds, 86400));
    };
    const expire = (): void => {
      const error = new DOMException(`timed out after ${toSeconds(timeout!)} s`, "TimeoutError");
      reject(error);
      controller.abort(error);
    };
    if (timeout !== undefined) {
      arm(toSeconds(timeout));
    }
  });
  stopped.addEventListener("abort", stop);
  if (stopped.aborted) {
    stop();
  }
  try {
    return await Promise.race([act(controller.signal), late]);
  } finally {
    clearTimeout(timer);
    stopped.removeEventListener("abort", stop);
  }
}
