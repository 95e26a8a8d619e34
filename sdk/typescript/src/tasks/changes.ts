/** Validates and converts the option changes that an update or a retry applies to existing tasks. */

import { anyDate, anyDuration, anyInteger, boolean, converted, isObject, requireOptions, rule, type Shape, text, writeOption } from "../core/checks.js";
import { type Duration, duration, isNegative } from "../core/durations.js";
import type { Json } from "../core/values.js";
import type { Call } from "./call.js";

/** The options that an update or a retry changes. Omitted options stay unchanged. See docs/guides/updating.md. */
export interface Changes {
  /** The queue to move the task to. The task keeps its id and its other options. */
  queue?: string | undefined;
  /** The task's new priority, from -100 to 100. */
  priority?: number | undefined;
  /** The new start time, as seconds from now or as text such as "5m". A delay of 0 or less runs the task now. */
  delay?: Duration | undefined;
  /** The new start time, as an alternative to `delay`. */
  runAt?: Date | undefined;
  /** Applies only to a retry. If false, the task runs now, even if its start time is still in the future. */
  keepStart?: boolean | undefined;
  /** The time limit of each further attempt, as seconds or as text such as "5m". */
  timeout?: Duration | undefined;
  /**
   * The new limit on attempts, including the attempts that have already failed. The task always gets at least one more.
   */
  maxAttempts?: number | undefined;
}

const CHANGES: Shape<Changes> = {
  queue: text,
  priority: anyInteger,
  delay: anyDuration,
  runAt: anyDate,
  keepStart: boolean,
  timeout: anyDuration,
  maxAttempts: anyInteger,
};

/** @internal The rule for an option that holds changes. */
export const changesRule = rule("an object such as { priority: 10 }", isObject);

/** @internal Converts changes to the API's JSON. */
export function toChanges(where: string, changes: Changes): Json {
  requireOptions(where, changes, CHANGES);
  const { delay, timeout, runAt, keepStart, ...rest } = converted(changes, CHANGES);
  const write = (name: string, value: Duration | undefined): unknown => writeOption(name, value, anyDuration.want, duration);
  const start = delay !== undefined && isNegative(delay) ? 0 : delay; // masters reject a negative delay
  const times = { delay: write("delay", start), timeout: write("timeout", timeout), runAt: runAt?.toISOString() };
  // The API accepts only one of delay, runAt and keepStart.
  const hasStart = delay !== undefined || runAt !== undefined;
  return { ...rest, ...times, keepStart: hasStart ? keepStart || undefined : keepStart };
}

/** Reports whether the changes specify when the task starts. */
function specifiesStart({ delay, runAt, keepStart }: Changes): boolean {
  return delay !== undefined || runAt !== undefined || keepStart === true;
}

/**
 * @internal Merges the options that the caller has set on a call with the changes of a retry. The changes take
 * precedence. Throws a TypeError if the call has an option that a retry cannot change.
 */
export function withOptionsOf(call: Call<unknown>, changes: Changes = {}): Changes {
  const given = (options: object): [string, unknown][] => Object.entries(options).filter(([, value]) => value !== undefined);
  const options = given(call.chosen ?? call.options);
  const [fixed] = options.find(([name]) => !(name in CHANGES)) ?? [];
  if (fixed) {
    throw new TypeError(`retry(): a retry cannot change the option ${fixed}: remove it from the call`);
  }
  const starts = specifiesStart(changes);
  return Object.fromEntries([...options.filter(([name]) => !starts || (name !== "delay" && name !== "runAt")), ...given(changes)]);
}
