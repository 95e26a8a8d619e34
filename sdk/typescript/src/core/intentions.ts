/** Finding a handler's intention, such as Snooze or Permanent, in the error that it has thrown. */

import { isError } from "./describe.js";
import { CannotRun, Permanent, RetryAfter, Snooze, TaskraftError, Unwell } from "./errors.js";
import { HOLD, retrySeconds, snoozeSeconds } from "./retry-delay.js";

const BY_STRENGTH = [RetryAfter, Snooze, Unwell, CannotRun, Permanent]; // the weakest first
const HOLDS = [undefined, "key", "queue"]; // the narrowest first
const MAX_ERRORS = 100_000; // a getter can make up causes forever

/** @internal The key of an error's intention, or of null, if another thread or process has already searched the error. */
export const INTENTION = Symbol("intention");

/**
 * @internal Returns the error if it is an intention, or else the strongest one among its `errors` and causes, at any
 * depth. The cause of a TaskraftError does not count, such as the last try's error behind a StepFailed. The error of
 * Promise.any is permanent only if all its members are. It never throws.
 */
export function intentionIn(error: unknown): Error | undefined {
  return searchIntention(error, new Map());
}

/** `alternatives` has the errors of Promise.any that the search has reached, with the intentions that count in each. */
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
      // A getter or a proxy has thrown. The other errors keep their effect.
    }
  }
  return strongest;
}

/** Only the engine's message tells the error of Promise.any from a group of errors. Bun's engine gives it none. */
function isFromPromiseAny(error: Error): error is AggregateError {
  return error instanceof AggregateError && (error.message === "All promises were rejected" || (error.message === "" && "Bun" in globalThis));
}

/** Returns the intentions of the members, without the permanent ones if a retry may help another member. */
function intentionsOfAlternatives(error: AggregateError, known: Map<Error, unknown[]>): unknown[] {
  if (!known.has(error)) {
    known.set(error, []); // a member may lead back to the error
    const intentions = error.errors.map((member) => searchIntention(member, known));
    const retryable = intentions.filter((intention) => !(intention instanceof Permanent));
    known.set(error, retryable.length > 0 ? retryable : intentions);
  }
  return known.get(error)!;
}

/** @internal Returns the Permanent that rules out a retry after an error, if there is one. */
export function permanentIn(error: unknown): Permanent | undefined {
  const intention = intentionIn(error);
  return intention instanceof Permanent ? intention : undefined;
}

/** Returns -1 for an error that is no intention. */
function rankOf(error: Error): number {
  return BY_STRENGTH.findLastIndex((type) => error instanceof type);
}

/** Compares intentions by their class, then by the width of their hold, and then by their delay. */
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
