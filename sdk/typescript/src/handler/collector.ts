/** This module provides collectors, which process the items of many tasks in one call of a function. */

import * as is from "../core/checks.js";
import { asDuration, asNumber } from "../core/coerce.js";
import { describe, isError } from "../core/describe.js";
import { type Duration, parseSeconds } from "../core/durations.js";
import { Permanent, Snooze, Stopped, TaskraftError } from "../core/errors.js";
import { intentionIn, permanentIn } from "../core/intentions.js";
import { shared } from "../core/shared.js";
import { runningTask } from "../core/tracking.js";
import type { Attempt } from "./attempt.js";
import { CollectorQueue, type Limits } from "./collector-queue.js";

/** How a collector groups items into calls. */
export interface CollectorOptions {
  /** The maximum number of items in one call. Default: 100. */
  size?: number | undefined;
  /** How long the first item of a call waits for more items, in seconds or as text such as `"50ms"`. Default: 10 ms. */
  wait?: Duration | undefined;
  /** The maximum number of calls that run concurrently. Default: 1. */
  calls?: number | undefined;
}

/** The second argument of a collector's function. */
export interface CollectorCall {
  /**
   * A signal that is aborted when all tasks in the call have been stopped, or when a call with several tasks on their
   * last retry is about to time out. The call then no longer counts towards the collector's limit `calls`.
   */
  readonly signal: AbortSignal;
}

/**
 * The function that `collector` returns. It adds an item to the next call of the collector's function.
 *
 * @param item The value to add to the call.
 * @param attempt The handler's attempt. Pass it so that the collector knows the task's timeout, retries and
 *   cancellation.
 * @returns The item's result. The promise rejects with the item's error if the item has failed.
 * @throws Snooze if the item cannot be processed in time. Let this error propagate, so that the task runs again later.
 * @throws Stopped if the attempt has been stopped.
 * @throws TypeError if `attempt` is not an attempt.
 */
export type Collector<Item, Result> = (item: Item, attempt?: Attempt) => Promise<Result>;

type CollectorFunction<Item, Returned> = (items: Item[], call: CollectorCall) => Returned | PromiseLike<Returned>;

/**
 * Removes the Error types from a union. `Exclude` would also remove a result type with the fields `name` and `message`.
 */
type WithoutErrors<Outcome> = Outcome extends Error ? ("stack" extends keyof Outcome ? never : Outcome) : Outcome;

const COUNT = is.converting(asNumber, is.rule("a whole number, 1 or more", (value) => Number.isInteger(value) && value >= 1));
const WAIT = is.converting(asDuration, is.rule("a duration, 0 or more", (value) => parseSeconds(value) >= 0 && parseSeconds(value) < Infinity));
const COLLECTOR: is.Shape<CollectorOptions> = { size: COUNT, wait: WAIT, calls: COUNT };

/**
 * Creates a collector, which passes the items of many tasks to one call of a function, such as a bulk insert. Each
 * waiting task occupies a slot. The worker therefore needs size × (calls + 1) slots, and logs a warning if it has
 * fewer.
 *
 * An error that `fn` throws fails every item of the call. If the call has several items, that failure is never
 * permanent. A task on its last retry gets such an error only from a call that has no other items. If that task shares
 * a call, it is snoozed before it would time out.
 *
 * A task is also snoozed if its call has not started after half of the time until the task's timeout. A task that is
 * stopped during its call waits for `fn` to return. After a timeout, the task's retry waits too, for up to the queue's
 * stop grace, or an hour if the queue has none. An item that succeeds during that wait still completes its task.
 *
 * @param fn The function that processes the items of one call. It returns an array with a result or an Error for each
 *   item, in order. A rejected member of `Promise.allSettled` counts as its reason. If all items have succeeded, `fn`
 *   may instead return nothing or a row count.
 * @param options The size of a call, the wait for more items, and the number of concurrent calls.
 * @returns A function that a handler calls with an item and its attempt, and that resolves to the item's result.
 * @throws TypeError if `fn` is not a function, or an option is unknown or invalid.
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { collector, task } from "taskraft";
 * import { inline } from "taskraft/testing";
 *
 * const measure = collector((words: string[]) => words.map((word) => word.length), { size: 50 });
 * const length = task("length", (word: string, attempt) => measure(word, attempt));
 *
 * const mode = inline([length]);
 * assert.equal(await length.run("queue"), 5);
 * mode.close();
 * ```
 */
export function collector<Item, Outcome>(
  fn: CollectorFunction<Item, readonly Outcome[]>,
  options?: CollectorOptions,
): Collector<Item, WithoutErrors<Exclude<Outcome, PromiseRejectedResult>>>;
export function collector<Item>(fn: CollectorFunction<Item, void | number | bigint | { rowCount: number | null }>, options?: CollectorOptions): Collector<Item, void>;
export function collector(fn: CollectorFunction<any, unknown>, options: CollectorOptions = {}): Collector<unknown, unknown> {
  if (typeof fn !== "function") {
    throw new TypeError(`collector(): function: got ${is.show(fn)}, want a function`);
  }
  is.requireOptions("collector()", options, COLLECTOR);
  const { size = 100, wait = 0.01, calls = 1 } = is.converted(options, COLLECTOR);
  const limits = { size, wait: parseSeconds(wait), calls };
  const queue = new CollectorQueue(limits, (values, attempts, signal) => runCall(fn, values, attempts, signal));
  let warned = false;
  return (item, given) => {
    if (given !== undefined && !given?.host) {
      return Promise.reject(new TypeError(`a collector takes an item and the handler's attempt: got ${is.show(given)} as the attempt`));
    }
    const attempt = given ?? trackedAttempt();
    if (attempt?.stopping) {
      return Promise.reject(new Stopped(attempt.stopping));
    }
    const problem = attempt && !warned && findCapacityProblem(attempt, limits);
    if (problem) {
      warned = true;
      attempt.host.log(`warning: collector ${fn.name || "(anonymous)"} ${problem}`);
    }
    return queue.add(item, attempt);
  };
}

/**
 * Returns the attempt of the calling handler, if it is known and unfinished. A collector uses this attempt if the
 * handler passes none.
 */
function trackedAttempt(): Attempt | undefined {
  const attempt = runningTask()?.attempt.deref() as Attempt | undefined;
  return attempt?.finished ? undefined : attempt;
}

/**
 * Checks that the worker can run enough tasks at once to gather `size` items for each call of a collector. Returns the
 * text of a warning if it cannot, and otherwise "".
 */
function findCapacityProblem({ host: { slots } }: Attempt, { size, calls }: Limits): string {
  const needed = size * (calls + 1);
  if (shared.isolate && size > 1) {
    return "cannot fill its calls, because its task runs alone in a thread or process: remove the option isolate";
  }
  if (slots !== undefined && slots < needed) {
    return `needs ${needed} slots to fill its calls, and the worker has ${slots}: add slots, or lower its size`;
  }
  return "";
}

/**
 * Calls the function inside a tracing span, and returns a result or an Error for each value. The promise never rejects.
 */
async function runCall(fn: CollectorFunction<unknown, unknown>, values: unknown[], attempts: Attempt[], signal: AbortSignal): Promise<unknown[]> {
  const count = values.length; // the function may change the array
  const span = shared.tracing?.collect(attempts.map((attempt) => attempt.assignment), count);
  try {
    const call = (): unknown => fn(values, { signal });
    return toOutcomes(await (span ? span.within(call) : call()), count);
  } catch (e) {
    if (!(intentionIn(e) instanceof Snooze)) {
      span?.fail(e);
    }
    return Array<unknown>(count).fill(sharedError(e, count, attempts));
  } finally {
    span?.end();
  }
}

/**
 * Converts the function's return value to a result or an Error for each of `count` items. Throws a RangeError if the
 * function has returned a non-empty array of another length.
 */
function toOutcomes(returned: unknown, count: number): unknown[] {
  // The driver pg returns an object with `rowCount`, and Knex passes that object on.
  const rows = (returned as { rowCount?: unknown } | undefined)?.rowCount ?? returned;
  const isRowCount = Number.isInteger(rows) || typeof rows === "bigint";
  if (returned === undefined || returned === null || isRowCount) {
    return Array<unknown>(count).fill(undefined);
  }
  if (!Array.isArray(returned) || returned.length === 0) {
    // The error is permanent because the function has had its effect, which a retry would repeat.
    const got = Array.isArray(returned) ? "no results" : typeof returned;
    const want = "an array with a result for each item, a row count or nothing";
    return Array<unknown>(count).fill(new Permanent(`the collector's function returned ${got}, want ${want}`));
  }
  if (returned.length !== count) {
    throw new RangeError(`the collector's function returned ${returned.length} results for ${count} items`);
  }
  return returned.map((outcome) => (isRejection(outcome) ? asError(outcome.reason) : outcome));
}

/** Reports whether a value is a rejected member of the array that `Promise.allSettled` returns. */
function isRejection(value: any): value is PromiseRejectedResult {
  return value?.status === "rejected" && Object.keys(value).sort().join() === "reason,status";
}

/**
 * Returns the error that every item gets when the function has thrown. If the call has several items, any of them may
 * be the cause, so the returned error is not permanent.
 */
function sharedError(thrown: unknown, count: number, attempts: Attempt[]): Error {
  const permanent = permanentIn(thrown) ?? attempts.values().map((attempt) => permanentIn(attempt.applyRetryRules(thrown))).find(Boolean);
  if (count > 1 && permanent) {
    // An error that is wrapped in a `TaskraftError` no longer counts as permanent.
    return new TaskraftError(`a call with several items failed: ${permanent.message}`, { cause: thrown });
  }
  return asError(thrown);
}

function asError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(`the collector's function ended with ${describe(thrown)}`, { cause: thrown });
}
