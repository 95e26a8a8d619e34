/** The delay of a Snooze or a RetryAfter, which often comes from the header Retry-After. */

import { types } from "node:util";

import { asDate, asDuration } from "./coerce.js";
import { parseSeconds } from "./durations.js";

/** Seconds as a number or as text, an HTTP date, or a Date. null and undefined stand for a missing header. */
export type RetryDelay = number | string | Date | null | undefined;

const OVERDUE_DELAY = 1; // seconds; a provider whose clock is behind must not get a flood of requests
const LONGEST_DELAY = 364 * 86_400; // seconds
const DEFAULT_SNOOZE = 10; // seconds

/** The three formats of RFC 9110. The last has no zone, and means GMT. */
const HTTP_DATE = /^[a-z]{3,9}, \d\d?[ -][a-z]{3}[ -]\d{2,4} \d\d:\d\d:\d\d (GMT|UTC|[+-]\d{4})$/i;
const ASCTIME_DATE = /^[a-z]{3} [a-z]{3} +\d\d? \d\d:\d\d:\d\d \d{4}$/i;

/** @internal Returns the seconds from now, or NaN for a missing or unreadable header. Throws a TypeError for other objects. */
export function readRetryDelay(given: unknown): number {
  const time = readTime(given);
  if (types.isDate(time)) {
    const left = (time.getTime() - Date.now()) / 1000;
    return left <= 0 ? OVERDUE_DELAY : left;
  }
  const number = parseSeconds(asDuration(given));
  if (Number.isNaN(number) && typeof given === "object" && given !== null) {
    throw new TypeError("delay: got an object, want seconds, a date, or the header Retry-After as it is");
  }
  const untilUnixTime = number - Date.now() / 1000; // some providers send a Unix time
  const seconds = Math.abs(untilUnixTime) < LONGEST_DELAY ? untilUnixTime : number;
  return seconds < 0 ? OVERDUE_DELAY : seconds;
}

function readTime(given: unknown): unknown {
  const text = typeof given === "string" ? given.trim() : "";
  if (ASCTIME_DATE.test(text)) {
    return new Date(`${text} GMT`);
  }
  return HTTP_DATE.test(text) ? new Date(text) : asDate(given);
}

/** @internal Returns the seconds of a RetryAfter, or undefined if the backoff applies. */
export function retrySeconds(given: unknown): number | undefined {
  const seconds = readRetryDelay(given);
  return Number.isNaN(seconds) ? undefined : seconds;
}

/** @internal Returns the seconds of a Snooze. */
export function snoozeSeconds(given: unknown): number {
  return retrySeconds(given) ?? DEFAULT_SNOOZE;
}

/** @internal The key of a Snooze's hold. It is a symbol, because subclasses may have a field `hold` of their own. */
export const HOLD: unique symbol = Symbol.for("taskraft.snooze.hold");
