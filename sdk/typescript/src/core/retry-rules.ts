/** Applies the options `retryOn` and `noRetryOn`, with which a task's definition makes errors permanent. */

import { types } from "node:util";

import { rule } from "./checks.js";
import { describe, DESCRIBED, EXPLAINED, isError } from "./describe.js";
import { CannotDecrypt, NoMaster, NotYet, Parked, Permanent, Refused, Stopped, TaskraftError } from "./errors.js";
import { intentionIn, isFromPromiseAny } from "./intentions.js";

/**
 * Selects errors: an error class, which matches its instances, or a synchronous predicate such as
 * `(error) => error.code === "ECONNRESET"`. The thrown value is tested, and so are the members of an `AggregateError`.
 * `retryOn` also tests the causes. A predicate that throws does not match.
 */
export type ErrorMatcher = (abstract new (...args: any[]) => unknown) | ((error: any) => boolean);

/** The options of a task's definition that decide which errors are retried. */
export interface RetryRules {
  /**
   * Retries only these errors. Any other error that leaves the handler, a saga or a step without a retry policy is
   * replaced by a `Permanent`, which has the error as its `cause`. Errors such as `Snooze` and `RetryAfter`, timeouts
   * and crashes keep their meaning, and Taskraft's transient errors, such as `NoMaster`, stay retryable. Default: all
   * errors are retried.
   */
  retryOn?: ErrorMatcher | readonly ErrorMatcher[] | undefined;
  /** Makes these errors permanent, even if `retryOn` matches them too. Default: none. */
  noRetryOn?: ErrorMatcher | readonly ErrorMatcher[] | undefined;
}

/** Bounds the search, because a getter can generate causes forever. */
const MAX_ERRORS = 1000;

/** @internal The rule for `retryOn` and `noRetryOn`. An async predicate would match every error. */
export const MATCHERS = rule("an error class, a synchronous predicate, or an array of those", (value) =>
  [value].flat().every((matcher) => typeof matcher === "function" && !types.isAsyncFunction(matcher)),
);

/**
 * @internal Returns a Permanent in place of an error that the rules exclude from retries, and otherwise the error
 * itself. The Permanent is stored with the text and the stack trace of the error.
 */
export function applyRetryRules({ retryOn, noRetryOn }: RetryRules, error: unknown): unknown {
  if ((!retryOn && !noRetryOn) || intentionIn(error) || matches(isInternal, error)) {
    return error;
  }
  const isExcluded = noRetryOn && contains(error, [noRetryOn].flat(), false);
  const isIncluded = !retryOn || contains(error, [retryOn, isTransient].flat(), true);
  if (isIncluded && !isExcluded) {
    return error;
  }
  const text = describe(error);
  const permanent = new Permanent(text.split(/\n\n\s+at /, 1)[0]!, { cause: error });
  return Object.defineProperties(permanent, { [DESCRIBED]: { value: text }, [EXPLAINED]: { value: text } });
}

/**
 * Reports whether an error is the SDK's own way to end an attempt. The SDK throws the base class for failures that a
 * retry has to repair, such as a step that was not recorded.
 */
function isInternal(error: unknown): boolean {
  return error instanceof Stopped || error instanceof Parked || (error instanceof TaskraftError && error.name === "TaskraftError");
}

/** Reports whether a call of the SDK has failed for a reason that can pass. */
function isTransient(error: unknown): boolean {
  if (error instanceof Refused) {
    return error.status === 429 || error.status >= 500;
  }
  return error instanceof NoMaster || error instanceof NotYet || (error instanceof CannotDecrypt && error.reason === "unknown_key");
}

/**
 * Reports whether a matcher selects an error or one of its members. If the match `allowsRetry`, a cause is enough too, and
 * so is one of the alternatives of `Promise.any`. As in `intentionIn`, the cause of a TaskraftError is ignored.
 */
function contains(thrown: unknown, matchers: readonly ErrorMatcher[], allowsRetry: boolean): boolean {
  const known = new Map<unknown, boolean>();
  const search = (error: unknown): boolean => {
    if (!known.has(error) && known.size < MAX_ERRORS) {
      known.set(error, false); // stops the recursion if a cause refers back to the error
      known.set(error, matchers.some((matcher) => matches(matcher, error)) || matches(searchInside, error));
    }
    return known.get(error) === true;
  };
  const searchInside = (error: unknown): boolean => {
    if (!isError(error) || error instanceof TaskraftError) {
      return false;
    }
    const { errors, cause } = error as Partial<AggregateError>;
    const hasMembers = Array.isArray(errors) && errors.length > 0;
    const needsAll = !allowsRetry && isFromPromiseAny(error);
    return (hasMembers && errors[needsAll ? "every" : "some"](search)) || (allowsRetry && cause !== undefined && search(cause));
  };
  return search(thrown);
}

function matches(matcher: ErrorMatcher, error: unknown): boolean {
  try {
    return isClass(matcher) ? error instanceof matcher : Boolean(matcher(error));
  } catch {
    // A predicate also gets causes, which may lack the fields that it reads.
    return false;
  }
}

/**
 * Distinguishes a class from a predicate. Error is recognized by its name, because Jest runs tests in another realm. A
 * class such as ZodError does not extend Error, but has its own `instanceof`.
 */
function isClass(matcher: ErrorMatcher): matcher is abstract new (...args: any[]) => unknown {
  for (let prototype = matcher.prototype; prototype; prototype = Object.getPrototypeOf(prototype)) {
    if (prototype.constructor?.name === "Error") {
      return true;
    }
  }
  return Object.hasOwn(matcher, Symbol.hasInstance) || /^class[\s{]/.test(Function.prototype.toString.call(matcher));
}
