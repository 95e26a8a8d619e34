/** This module converts the error of a step's failed try to and from the text that the history stores. */

import { cut, describe, isError } from "../core/describe.js";
import { NotInTime, RetryAfter, TaskFailed } from "../core/errors.js";
import { permanentIn } from "../core/intentions.js";
import type { Session } from "./session.js";

/** The maximum size of a recorded error, in bytes. */
export const MAX_ERROR = 4 << 10;

/** Separates an error's message from its stack trace. All SDKs write the same separator. */
const TRACE_HEADING = "\n\nStack trace:\n";
/** Once a history has this many bytes, new errors are recorded without stack traces. */
const MAX_TRACED_BYTES = 256 << 10;

/**
 * Returns the text to record for an error: the message, followed by the type, causes and stack trace. An encrypted task
 * records only the message, because errors are stored in plaintext.
 */
export function describeTry(error: unknown, { attempt, history }: Session): string {
  const plain = error instanceof RetryAfter ? error : permanentIn(error);
  const text = (plain ? plain.message : errorToText(error)) || "error";
  const traced = isError(error) && !attempt.sealer && history.size.inline < MAX_TRACED_BYTES
    && Buffer.byteLength(text + TRACE_HEADING) < MAX_ERROR;
  return cut(traced ? text + TRACE_HEADING + describe(error) : text, MAX_ERROR);
}

/** Returns the message of a recorded error, without the stack trace. The handler sees only this message. */
export function textOfTry(error: string): string {
  return error.split(TRACE_HEADING, 1)[0]!;
}

/** Reports whether an error is final, which means that retrying the task cannot help. */
export function isFinal(error: unknown): error is Error {
  // `Promise.any` throws an AggregateError.
  const all = error instanceof AggregateError && error.errors.length > 0 && error.errors.every(isFinal);
  return all || permanentIn(error) !== undefined || error instanceof TaskFailed || error instanceof NotInTime;
}

/** Converts any thrown value to text. */
export function errorToText(error: unknown): string {
  try {
    const text = String(error);
    return !isError(error) && text.includes("[object ") ? describe(error) : text;
  } catch {
    return describe(error);
  }
}
