/** Parses the delay of a Snooze or a RetryAfter, which often comes from an HTTP Retry-After header. */

import { types } from "node:util";

import { asDate, asDuration } from "./coerce.js";
import { parseSeconds } from "./durations.js";

/**
 * The delay before a retry: seconds as a number or as text, an HTTP date, or a Date. null and undefined stand for a
 * missing Retry-After header.
 */
export type RetryDelay = number | string | Date | null | undefined;

/** The delay for a time in the past. It is not 0, so that a provider with a slow clock is not flooded with requests. */
const OVERDUE_DELAY_SECONDS = 1;
/** A number within this many seconds of the current Unix time is read as a Unix time. */
const UNIX_TIME_RANGE_SECONDS = 364 * 86_400;
/** The delay of a Snooze whose own delay is missing or unreadable. */
const DEFAULT_SNOOZE_SECONDS = 10;

/** HTTP_DATE and ASCTIME_DATE match the three date formats of RFC 9110. An asctime date has no zone, and means GMT. */
const HTTP_DATE = /^[a-z]{3,9}, \d\d?[ -][a-z]{3}[ -]\d{2,4} \d\d:\d\d:\d\d (GMT|UTC|[+-]\d{4})$/i;
const ASCTIME_DATE = /^[a-z]{3} [a-z]{3} +\d\d? \d\d:\d\d:\d\d \d{4}$/i;

/**
 * @internal Converts a RetryDelay to seconds from now. Returns NaN for a missing or unreadable header. Throws a
 * TypeError for an object that is neither a time nor a duration.
 */
export function readRetryDelay(given: unknown): number {
  const time = readTime(given);
  if (types.isDate(time)) {
    const left = (time.getTime() - Date.now()) / 1000;
    return left <= 0 ? OVERDUE_DELAY_SECONDS : left;
  }
  const number = parseSeconds(asDuration(given));
  if (Number.isNaN(number) && typeof given === "object" && given !== null) {
    throw new TypeError("delay: got an object, want seconds, a date, or the header Retry-After as it is");
  }
  const untilUnixTime = number - Date.now() / 1000; // some providers send a Unix time
  const seconds = Math.abs(untilUnixTime) < UNIX_TIME_RANGE_SECONDS ? untilUnixTime : number;
  return seconds < 0 ? OVERDUE_DELAY_SECONDS : seconds;
}

function readTime(given: unknown): unknown {
  const text = typeof given === "string" ? given.trim() : "";
  if (ASCTIME_DATE.test(text)) {
    return new Date(`${text} GMT`);
  }
  return HTTP_DATE.test(text) ? new Date(text) : asDate(given);
}

/** @internal Returns the delay of a RetryAfter in seconds, or undefined if the task's backoff applies instead. */
export function retrySeconds(given: unknown): number | undefined {
  const seconds = readRetryDelay(given);
  return Number.isNaN(seconds) ? undefined : seconds;
}

/** @internal Returns the delay of a Snooze in seconds. */
export function snoozeSeconds(given: unknown): number {
  return retrySeconds(given) ?? DEFAULT_SNOOZE_SECONDS;
}

/**
 * @internal The key under which a Snooze stores its option `hold`. It is a symbol, because a subclass may define its
 * own field `hold`.
 */
export const HOLD: unique symbol = Symbol.for("taskraft.snooze.hold");
