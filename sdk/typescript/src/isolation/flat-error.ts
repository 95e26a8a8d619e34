/** Errors on their way from an isolated handler to its worker. */

import { show } from "../core/checks.js";
import { describe, DESCRIBED, explain, EXPLAINED, isError } from "../core/describe.js";
import { parseSeconds } from "../core/durations.js";
import { CannotRun, Parked, Permanent, RetryAfter, Snooze, type SnoozeOptions, Stopped, type StopReason, Unwell } from "../core/errors.js";
import { INTENTION, intentionIn } from "../core/intentions.js";
import { HOLD } from "../core/retry-delay.js";
import { Disagreement } from "../workflow/replay-errors.js";

/** What is left of an error in JSON. */
export interface FlatError {
  /** The key of CLASSES or BUILT_IN, if it is one of these. */
  type: string | undefined;
  name: string;
  message: string;
  stack: string | undefined;
  /** With its causes, as the task's record gets it. */
  text?: string | undefined;
  /** The same without the name and the stack. */
  explained?: string | undefined;
  /** Seconds, a step or a StopReason. */
  detail: string;
  /** Of a Snooze. */
  hold?: SnoozeOptions["hold"];
  /** Its own strings, numbers and booleans, such as `code`. */
  fields?: Record<string, unknown>;
  cause?: Inner | undefined;
  /** Of an AggregateError. */
  errors?: Inner[] | undefined;
  /** The intention among its errors and causes, or null. The copies of those may be incomplete, and have lost their classes. */
  intention?: FlatError | null;
}

/** A cause can be any value. */
type Inner = { error: FlatError } | { value: unknown };

const MAX_INNER = 100; // errors behind one error
const BUILT_IN = { EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError, AggregateError };

const CLASSES = { Disagreement, Permanent, RetryAfter, Snooze, CannotRun, Unwell, Stopped, Parked };

export function flatten(error: unknown): FlatError {
  const text = describe(error);
  try {
    if (isError(error)) {
      const found = intentionIn(error);
      const intention = found && found !== error ? toFlat(found, [], { left: 0 }) : null;
      return { ...toFlat(error, [], { left: MAX_INNER }), text, explained: explain(error), intention };
    }
  } catch {
    // A getter of it throws.
  }
  return { type: undefined, name: "Error", message: text, stack: undefined, text, detail: "" };
}

/** `path` has the errors that lead to this one. */
function toFlat(error: Error, path: unknown[], room: { left: number }): FlatError {
  const type = Object.entries({ ...CLASSES, ...BUILT_IN }).find(([, one]) => error instanceof one)?.[0];
  const { seconds, why, step, errors } = error as Partial<RetryAfter & Stopped & Parked & AggregateError>;
  const above = [...path, error];
  const inner = (value: unknown): Inner[] => {
    try {
      if (above.includes(value) || room.left-- <= 0) {
        return [];
      }
      return [isError(value) ? { error: toFlat(value, above, room) } : { value: isPlain(value) || value === null ? value : show(value) }];
    } catch {
      return []; // the outer error must keep its effect
    }
  };
  const own = Object.entries(Object.getOwnPropertyDescriptors(error)).filter(([, { enumerable, value }]) => enumerable && isPlain(value));
  return {
    type,
    name: String(error.name),
    message: String(error.message),
    stack: String(error.stack),
    detail: String(why ?? step ?? parseSeconds(seconds)),
    hold: error instanceof Snooze ? error[HOLD] : undefined,
    fields: Object.fromEntries(own.map(([name, { value }]) => [name, value])),
    cause: error.cause === undefined ? undefined : inner(error.cause)[0],
    errors: Array.isArray(errors) ? errors.slice(0, MAX_INNER).flatMap(inner) : undefined,
  };
}

function isPlain(value: unknown): boolean {
  return typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

/** Returns an error that has the same effect on the task as the original. */
export function revive(flat: FlatError): Error {
  const { name, stack, text, explained, fields = {}, cause, errors, intention } = flat;
  const error = construct(flat);
  const define = (key: PropertyKey, value: unknown, enumerable = false): void => {
    if (value !== undefined) {
      Object.defineProperty(error, key, { value, enumerable, writable: true, configurable: true });
    }
  };
  Object.entries(fields).forEach(([key, value]) => define(key, value, true));
  const reviveInner = (inner: Inner): unknown => ("error" in inner ? revive(inner.error) : inner.value);
  define("cause", cause && reviveInner(cause));
  define("errors", errors?.map(reviveInner));
  define(INTENTION, intention && revive(intention));
  define("name", name);
  define("stack", stack);
  define(DESCRIBED, text);
  define(EXPLAINED, explained);
  return error;
}

function construct({ type, message, detail, hold }: FlatError): Error {
  switch (type) {
    case "RetryAfter":
      return new RetryAfter(Number(detail), message);
    case "Snooze":
      return new Snooze(Number(detail), message, { hold });
    case "Disagreement":
    case "Permanent":
    case "CannotRun":
    case "Unwell":
      return new CLASSES[type](message);
    case "Stopped":
      return new Stopped(detail as StopReason);
    case "Parked":
      return new Parked(detail);
    case "AggregateError":
      return new AggregateError([], message);
    case undefined:
      return new Error(message);
    default:
      return new BUILT_IN[type as "TypeError"](message);
  }
}
