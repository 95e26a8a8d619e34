/** Collectors: one call of a function for the items of many tasks. */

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
  /** The most items in one call; default 100. */
  size?: number | undefined;
  /** How long the first item of a call waits for more items; default 10 ms. A number is seconds. */
  wait?: Duration | undefined;
  /** The most calls that run at once; default 1. */
  calls?: number | undefined;
}

/** The second argument of a collector's function. */
export interface CollectorCall {
  /** Fires when all tasks of the call have been stopped. The call then no longer counts towards `calls`. */
  readonly signal: AbortSignal;
}

/**
 * Adds an item, and returns its result or throws its error. Pass the handler's attempt, so that the collector knows
 * the task's timeout, retries and cancellation.
 */
export type Collector<Item, Result> = (item: Item, attempt?: Attempt) => Promise<Result>;

type CollectorFunction<Item, Returned> = (items: Item[], call: CollectorCall) => Returned | PromiseLike<Returned>;

/** Exclude would also remove a result that has the fields `name` and `message`. */
type WithoutErrors<Outcome> = Outcome extends Error ? ("stack" extends keyof Outcome ? never : Outcome) : Outcome;

const COUNT = is.converting(asNumber, is.rule("a whole number, 1 or more", (value) => Number.isInteger(value) && value >= 1));
const WAIT = is.converting(asDuration, is.rule("a duration, 0 or more", (value) => parseSeconds(value) >= 0 && parseSeconds(value) < Infinity));
const COLLECTOR: is.Shape<CollectorOptions> = { size: COUNT, wait: WAIT, calls: COUNT };

/**
 * Returns a collector, which passes the items of many tasks to one call of a function, such as a bulk insert. Each
 * waiting task occupies a slot, so the worker needs size × (calls + 1) slots, and logs a warning if it has fewer.
 *
 * The function returns a result or an Error for each item, in order, or nothing or a row count if all items have
 * succeeded. A rejected member of Promise.allSettled counts as its reason. An error that the function throws fails every
 * item, but not permanently if there are several. A task on its last retry gets such an error only from a call of its
 * own, and is snoozed before it would time out in a shared call.
 *
 * A task is snoozed if its item has waited for half of the time until its timeout. A task that is stopped during its
 * call waits for the function to return. After a timeout, the task's retry waits too, for an hour or the queue's stop grace,
 * and an item that succeeds meanwhile still completes its task.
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
    const problem = attempt && !warned && whyCallsStaySmall(attempt, limits);
    if (problem) {
      warned = true;
      attempt.host.log(`warning: collector ${fn.name || "(anonymous)"} ${problem}`);
    }
    return queue.add(item, attempt);
  };
}

/** Finds the attempt of a handler that has not passed it. */
function trackedAttempt(): Attempt | undefined {
  const attempt = runningTask()?.attempt.deref() as Attempt | undefined;
  return attempt?.finished ? undefined : attempt;
}

/** Returns why an attempt's worker cannot fill the calls of a collector, or "". */
function whyCallsStaySmall({ host: { slots } }: Attempt, { size, calls }: Limits): string {
  const needed = size * (calls + 1);
  if (shared.isolate && size > 1) {
    return "cannot fill its calls, because its task runs alone in a thread or process: remove the option isolate";
  }
  if (slots !== undefined && slots < needed) {
    return `needs ${needed} slots to fill its calls, and the worker has ${slots}: add slots, or lower its size`;
  }
  return "";
}

/** Calls the function inside its span, and returns a result or an Error for each value. It never rejects. */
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
    return Array<unknown>(count).fill(sharedError(e, count));
  } finally {
    span?.end();
  }
}

/** Checks what the function has returned. */
function toOutcomes(returned: unknown, count: number): unknown[] {
  const rows = (returned as { rowCount?: unknown } | undefined)?.rowCount ?? returned; // pg's result, which Knex passes on
  const isRowCount = Number.isInteger(rows) || typeof rows === "bigint";
  if (returned === undefined || returned === null || isRowCount) {
    return Array<unknown>(count).fill(undefined);
  }
  if (!Array.isArray(returned) || returned.length === 0) {
    // The function has had its effect, which a retry would repeat.
    const got = Array.isArray(returned) ? "no results" : typeof returned;
    const want = "an array with a result for each item, a row count or nothing";
    return Array<unknown>(count).fill(new Permanent(`the collector's function returned ${got}, want ${want}`));
  }
  if (returned.length !== count) {
    throw new RangeError(`the collector's function returned ${returned.length} results for ${count} items`);
  }
  return returned.map((outcome) => (isRejection(outcome) ? asError(outcome.reason) : outcome));
}

/** Reports whether a value is a rejected member of what Promise.allSettled returns. */
function isRejection(value: any): value is PromiseRejectedResult {
  return value?.status === "rejected" && Object.keys(value).sort().join() === "reason,status";
}

/** Returns the outcome of every item of a call that has thrown. Any one of several items may be the cause. */
function sharedError(thrown: unknown, count: number): Error {
  const permanent = permanentIn(thrown);
  if (count > 1 && permanent) {
    // A TaskraftError does not pass on the intention of its cause.
    return new TaskraftError(`a call with several items failed: ${permanent.message}`, { cause: thrown });
  }
  return asError(thrown);
}

function asError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(`the collector's function ended with ${describe(thrown)}`, { cause: thrown });
}
