/** New options for tasks that exist. */

import { anyDate, anyDuration, anyInteger, boolean, converted, isObject, requireOptions, rule, type Shape, text, writeOption } from "../core/checks.js";
import { type Duration, duration, isNegative } from "../core/durations.js";
import type { Json } from "../core/values.js";
import type { Call } from "./call.js";

/** What an update or a retry changes. See docs/guides/updating.md. */
export interface Changes {
  /** Moves the task, which keeps its id and its other options. */
  queue?: string | undefined;
  priority?: number | undefined;
  /** The new start time, from now. 0 or less runs the task now. */
  delay?: Duration | undefined;
  runAt?: Date | undefined;
  /** Only in a retry: false runs the task now, although its start time is still ahead. */
  keepStart?: boolean | undefined;
  /** The time limit of each further attempt. */
  timeout?: Duration | undefined;
  /** Includes the attempts that have failed. The task keeps at least one more. */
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
  const hasStart = delay !== undefined || runAt !== undefined; // the API takes only one of the three
  return { ...rest, ...times, keepStart: hasStart ? keepStart || undefined : keepStart };
}

/** Reports whether changes say when the task starts. */
function namesStart({ delay, runAt, keepStart }: Changes): boolean {
  return delay !== undefined || runAt !== undefined || keepStart === true;
}

/** @internal Adds the options that the caller gave a call to the changes of a retry, which take precedence. */
export function withOptionsOf(call: Call<unknown>, changes: Changes = {}): Changes {
  const given = (options: object): [string, unknown][] => Object.entries(options).filter(([, value]) => value !== undefined);
  const options = given(call.chosen ?? call.options);
  const [fixed] = options.find(([name]) => !(name in CHANGES)) ?? [];
  if (fixed) {
    throw new TypeError(`retry(): a retry cannot change the option ${fixed}: remove it from the call`);
  }
  const starts = namesStart(changes);
  return Object.fromEntries([...options.filter(([name]) => !starts || (name !== "delay" && name !== "runAt")), ...given(changes)]);
}
