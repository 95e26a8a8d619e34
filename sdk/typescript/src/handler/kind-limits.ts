/** Reads the concurrency limit and the rate limit that a task's definition sets for its kind. */

import * as is from "../core/checks.js";
import { asNumber } from "../core/coerce.js";
import { duration, parseSeconds } from "../core/durations.js";
import type { Json } from "../core/values.js";

/**
 * The limits of a kind of task. Workers announce them, and the masters enforce them across all workers of a cluster.
 * They count the kind's tasks in all queues of the worker. If workers announce different limits, the strictest holds.
 * A worker with limits needs feature level 8. See docs/guides/rate-limits.md.
 */
export interface KindLimits {
  /** The concurrency limit: how many tasks of the kind may run at the same time, from 1 to 1,000,000. Default: no limit. */
  maxRunning?: number | undefined;
  /**
   * The rate limit: how many attempts may start in a period, as in `"10/s"`, `"100/min"` or `"5/2h"`. The count is from
   * 1 to 1,000,000, and the period from 1 ms to 24 h. Default: no limit.
   */
  rate?: string | undefined;
  /** How many attempts may start together after an idle period, from 1 to 1,000,000. Requires `rate`. Default: 1. */
  burst?: number | undefined;
}

const MAX_COUNT = 1_000_000;
const RATE_PATTERN = /^\s*(\d+)\s*(?:\/|per\s)\s*(.*[a-z])\s*$/i; // the period must end in a unit

const COUNT = is.converting(asNumber, is.rule("an integer from 1 to 1,000,000", isCount));
const RATE = is.rule(
  'text such as "10/s", "100/min" or "5/2h", with 1 to 1,000,000 attempts in 1 ms to 24 h, and at most 1,000,000 in a second',
  (value) => parseRate(value) !== undefined,
);

/** @internal */
export const KIND_LIMITS: is.Shape<KindLimits> = { maxRunning: COUNT, rate: RATE, burst: COUNT };

/** Returns the API's KindLimit for limits that fit KIND_LIMITS, or undefined if they limit nothing. */
export function toKindLimit(kind: string, limits: KindLimits): Json | undefined {
  const { maxRunning, rate, burst } = is.converted(limits, KIND_LIMITS);
  if (!maxRunning && !rate) {
    return undefined;
  }
  return { kind, max_running: maxRunning, rate: rate && { ...parseRate(rate), burst } };
}

/** Converts a rate, as `taskraft queue set --rate` takes it, to the API's RateLimit. Returns undefined if it is invalid. */
function parseRate(text: unknown): Json | undefined {
  const [, count, unit = ""] = (typeof text === "string" && RATE_PATTERN.exec(text)) || [];
  const tokens = Number(count);
  const period = parseSeconds(/^\d/.test(unit) ? unit : `1${unit}`);
  const isValid = isCount(tokens) && period >= 0.001 && period <= 86400 && tokens / MAX_COUNT <= period;
  return isValid ? { tokens, period: duration(period) } : undefined;
}

function isCount(value: number): boolean {
  return Number.isInteger(value) && value >= 1 && value <= MAX_COUNT;
}
