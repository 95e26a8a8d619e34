/** Serializes errors, so that an isolated handler can send them to its worker. */

import { show } from "../core/checks.js";
import { describe, DESCRIBED, explain, EXPLAINED, isError } from "../core/describe.js";
import { parseSeconds } from "../core/durations.js";
import { CannotRun, Parked, Permanent, RetryAfter, Snooze, type SnoozeOptions, Stopped, type StopReason, Unwell } from "../core/errors.js";
import { INTENTION, intentionIn } from "../core/intentions.js";
import { HOLD } from "../core/retry-delay.js";
import { Disagreement } from "../workflow/replay-errors.js";

/** An error in a form that can be sent as JSON. */
export interface FlatError {
  /** The error's class as a key of CLASSES or BUILT_IN, or undefined for any other class. */
  type: string | undefined;
  name: string;
  message: string;
  stack: string | undefined;
  /** The result of `describe`: the error with its causes, as the task's record stores it. */
  text?: string | undefined;
  /** The result of `explain`: the message with its causes, without the error's name and stack. */
  explained?: string | undefined;
  /** The constructor argument that the class needs: a delay in seconds, a step's name or a StopReason. */
  detail: string;
  /** The option `hold`, if the error is a Snooze. */
  hold?: SnoozeOptions["hold"];
  /** The error's own string, number and boolean properties, such as `code`. */
  fields?: Record<string, unknown>;
  cause?: InnerError | undefined;
  /** The members of an AggregateError. */
  errors?: InnerError[] | undefined;
  /**
   * The member or cause that decides how the task is treated, such as a `Permanent` or a `Snooze`. It is null if there
   * is none. It is sent separately, because the copies of the members and causes may be incomplete, and may have lost
   * their classes.
   */
  intention?: FlatError | null;
}

/** A serialized cause or member of an error. It need not be an error itself. */
type InnerError = { error: FlatError } | { value: unknown };

/** The maximum number of causes and members that are serialized with one error. */
const MAX_INNER_ERRORS = 100;
const BUILT_IN = { EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError, AggregateError };

const CLASSES = { Disagreement, Permanent, RetryAfter, Snooze, CannotRun, Unwell, Stopped, Parked };

/** Serializes any thrown value. `revive` is the inverse. */
export function flatten(error: unknown): FlatError {
  const text = describe(error);
  try {
    if (isError(error)) {
      const found = intentionIn(error);
      const intention = found && found !== error ? toFlat(found, [], { left: 0 }) : null;
      return { ...toFlat(error, [], { left: MAX_INNER_ERRORS }), text, explained: explain(error), intention };
    }
  } catch {
    // A getter of the error has thrown, so only the description is sent.
  }
  return { type: undefined, name: "Error", message: text, stack: undefined, text, detail: "" };
}

/**
 * Serializes one error. `path` lists the enclosing errors, to detect cycles. `room` limits the number of inner errors.
 */
function toFlat(error: Error, path: unknown[], room: { left: number }): FlatError {
  const type = Object.entries({ ...CLASSES, ...BUILT_IN }).find(([, one]) => error instanceof one)?.[0];
  const { seconds, why, step, errors } = error as Partial<RetryAfter & Stopped & Parked & AggregateError>;
  const above = [...path, error];
  const inner = (value: unknown): InnerError[] => {
    try {
      if (above.includes(value) || room.left-- <= 0) {
        return [];
      }
      return [isError(value)
        ? { error: toFlat(value, above, room) }
        : { value: isJsonScalar(value) || value === null ? value : show(value) }];
    } catch {
      // The inner error is dropped, so that the outer error still has its effect on the task.
      return [];
    }
  };
  const own = Object.entries(Object.getOwnPropertyDescriptors(error))
    .filter(([, { enumerable, value }]) => enumerable && isJsonScalar(value));
  return {
    type,
    name: String(error.name),
    message: String(error.message),
    stack: String(error.stack),
    detail: String(why ?? step ?? parseSeconds(seconds)),
    hold: error instanceof Snooze ? error[HOLD] : undefined,
    fields: Object.fromEntries(own.map(([name, { value }]) => [name, value])),
    cause: error.cause === undefined ? undefined : inner(error.cause)[0],
    errors: Array.isArray(errors) ? errors.slice(0, MAX_INNER_ERRORS).flatMap(inner) : undefined,
  };
}

function isJsonScalar(value: unknown): boolean {
  return typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

/** Rebuilds a serialized error. The result has the same effect on the task as the original error. */
export function revive(flat: FlatError): Error {
  const { name, stack, text, explained, fields = {}, cause, errors, intention } = flat;
  const error = construct(flat);
  const define = (key: PropertyKey, value: unknown, enumerable = false): void => {
    if (value !== undefined) {
      Object.defineProperty(error, key, { value, enumerable, writable: true, configurable: true });
    }
  };
  Object.entries(fields).forEach(([key, value]) => define(key, value, true));
  const reviveInner = (inner: InnerError): unknown => ("error" in inner ? revive(inner.error) : inner.value);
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
