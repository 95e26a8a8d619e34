/**
 * Finds the intention in an error that a handler has thrown. An intention is an error that tells the worker how to
 * treat the task: RetryAfter, Snooze, Unwell, CannotRun or Permanent.
 */

import { isError } from "./describe.js";
import { CannotRun, Permanent, RetryAfter, Snooze, TaskraftError, Unwell } from "./errors.js";
import { HOLD, retrySeconds, snoozeSeconds } from "./retry-delay.js";

/** The error classes that decide how a task is treated, from the weakest to the strongest. */
const BY_STRENGTH = [RetryAfter, Snooze, Unwell, CannotRun, Permanent];
/** The scopes that a Snooze can hold, from the narrowest to the widest. */
const HOLDS = [undefined, "key", "queue"];
/** Bounds the search, because a getter can generate causes forever. */
const MAX_ERRORS = 100_000;

/**
 * @internal The key under which an error from another thread or process carries its intention. An intention is an
 * error, such as `Permanent` or `Snooze`, that decides how the task is treated. The value is null if the error has
 * none.
 */
export const INTENTION = Symbol("intention");

/**
 * @internal Returns the error itself if it is an intention. Otherwise returns the strongest intention among its
 * `errors` and causes, at any depth. It never throws.
 *
 * The cause of a TaskraftError is ignored, such as the last try's error behind a StepFailed. The error of `Promise.any`
 * is permanent only if all its members are permanent.
 */
export function intentionIn(error: unknown): Error | undefined {
  return searchIntention(error, new Map());
}

/**
 * Implements `intentionIn`. `alternatives` caches the result of `intentionsOfAlternatives` for each `Promise.any` error
 * that the search has reached.
 */
function searchIntention(error: unknown, alternatives: Map<Error, unknown[]>): Error | undefined {
  let strongest: Error | undefined;
  const reached = new Set([error]);
  for (const one of reached) {
    try {
      if (!isError(one)) {
        continue;
      }
      if (rankOf(one) >= 0) {
        strongest = strongest && !isStronger(one, strongest) ? strongest : one;
      } else if (INTENTION in one) {
        reached.add(one[INTENTION]);
      } else if (!(one instanceof TaskraftError) && reached.size < MAX_ERRORS) {
        const { errors } = one as Partial<AggregateError>;
        const members = isFromPromiseAny(one) ? intentionsOfAlternatives(one, alternatives) : errors;
        for (const member of Array.isArray(members) ? members : []) {
          reached.add(member);
        }
        reached.add(one.cause);
      }
    } catch {
      // A getter or a proxy has thrown. The search continues with the other errors.
    }
  }
  return strongest;
}

/**
 * @internal Reports whether an error comes from `Promise.any`. Only the engine's message distinguishes it from other
 * AggregateErrors. In Bun, that message is empty.
 */
export function isFromPromiseAny(error: Error): error is AggregateError {
  return error instanceof AggregateError && (error.message === "All promises were rejected" || (error.message === "" && "Bun" in globalThis));
}

/**
 * Returns the errors, such as `Snooze` or `Permanent`, with which the members of a failed `Promise.any` ask for special
 * treatment. `Permanent` errors are left out if a retry may help another member.
 */
function intentionsOfAlternatives(error: AggregateError, known: Map<Error, unknown[]>): unknown[] {
  if (!known.has(error)) {
    // This entry stops the recursion if a member refers back to the error.
    known.set(error, []);
    const intentions = error.errors.map((member) => searchIntention(member, known));
    const retryable = intentions.filter((intention) => !(intention instanceof Permanent));
    known.set(error, retryable.length > 0 ? retryable : intentions);
  }
  return known.get(error)!;
}

/** @internal Returns the error's intention if that is a Permanent, which rules out a retry. */
export function permanentIn(error: unknown): Permanent | undefined {
  const intention = intentionIn(error);
  return intention instanceof Permanent ? intention : undefined;
}

/** Returns the strength of an intention's class, or -1 if the error is not an intention. */
function rankOf(error: Error): number {
  return BY_STRENGTH.findLastIndex((type) => error instanceof type);
}

/**
 * Reports whether error `a` takes precedence over `b` in deciding how the task is treated. The errors' classes are
 * compared first, then the scopes of their option `hold`, and then their delays.
 */
function isStronger(a: Error, b: Error): boolean {
  return (rankOf(a) - rankOf(b) || holdWidth(a) - holdWidth(b) || delayOf(a) - delayOf(b)) > 0;
}

function holdWidth(intention: Error): number {
  return intention instanceof Snooze ? HOLDS.indexOf(intention[HOLD]) : 0;
}

function delayOf(intention: Error): number {
  if (intention instanceof Snooze) {
    return snoozeSeconds(intention.seconds);
  }
  return intention instanceof RetryAfter ? (retrySeconds(intention.seconds) ?? 0) : 0;
}
