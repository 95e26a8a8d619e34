/** The error of a step's failed try, as the history has it. */

import { cut, describe, isError } from "../core/describe.js";
import { NotInTime, RetryAfter, TaskFailed } from "../core/errors.js";
import { permanentIn } from "../core/intentions.js";
import type { Session } from "./session.js";

export const MAX_ERROR = 4 << 10; // bytes

/** Separates the text from the stack trace. All SDKs write it alike. */
const HEADING = "\n\nStack trace:\n";
const MAX_TRACED = 256 << 10; // bytes of a history that still takes stack traces

/** Returns an error's text, and its type, causes and stack trace. An encrypted task has only the text: errors are plaintext. */
export function describeTry(error: unknown, { attempt, history }: Session): string {
  const plain = error instanceof RetryAfter ? error : permanentIn(error);
  const text = (plain ? plain.message : printed(error)) || "error";
  const traced = isError(error) && !attempt.sealer && history.size.inline < MAX_TRACED && Buffer.byteLength(text + HEADING) < MAX_ERROR;
  return cut(traced ? text + HEADING + describe(error) : text, MAX_ERROR);
}

/** Returns the part that the handler gets. */
export function textOfTry(error: string): string {
  return error.split(HEADING, 1)[0]!;
}

/** Reports whether retrying the task cannot help. */
export function isFinal(error: unknown): error is Error {
  const all = error instanceof AggregateError && error.errors.length > 0 && error.errors.every(isFinal); // from Promise.any
  return all || permanentIn(error) !== undefined || error instanceof TaskFailed || error instanceof NotInTime;
}

/** Returns the text of whatever was thrown. */
export function printed(error: unknown): string {
  try {
    const text = String(error);
    return !isError(error) && text.includes("[object ") ? describe(error) : text;
  } catch {
    return describe(error);
  }
}
