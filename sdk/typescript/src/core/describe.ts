/** Formats any value that a handler has thrown as text. */

import { inspect, types } from "node:util";

/** The maximum number of causes to list, over all levels. */
const MAX_CAUSES = 40;
/** The maximum number of errors to list for an AggregateError. */
const MAX_ERRORS = 5;
/**
 * The maximum length of the message of an error that has a cause, so that the causes fit too. The limit also applies to
 * a thrown object that is not an error.
 */
const MAX_MESSAGE_CHARS = 1500;
/** The size to which a stack trace is truncated. */
const MAX_STACK_BYTES = 2 << 10;

/** The key under which an error from another thread or process carries the text that `describe` produced there. */
export const DESCRIBED = Symbol("described");
/** The key under which an error from another thread or process carries the text that `explain` produced there. */
export const EXPLAINED = Symbol("explained");

/** Reports whether a value is an error. It also recognizes errors from another realm, as under Jest. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value) || Object.prototype.toString.call(value) === "[object DOMException]";
}

/** Formats an error with its causes, followed by an empty line and the start of its stack trace. It never throws. */
export function describe(error: unknown): string {
  return formatSafely(() => {
    if (isError(error) && DESCRIBED in error) {
      return String(error[DESCRIBED]);
    }
    const text = [headline(error), ...causes(error, new Set([error]), "")].join("\n");
    const frames = isError(error) ? String(error.stack).split("\n").filter((line) => /^\s+at /.test(line)) : [];
    return frames.length > 0 ? `${text}\n\n${cut(frames.join("\n"), MAX_STACK_BYTES)}` : text;
  });
}

/** Returns the message of an error that a handler throws on purpose, such as Permanent, with its causes. */
export function explain(error: Error): string {
  return formatSafely(() => {
    if (EXPLAINED in error) {
      return String(error[EXPLAINED]);
    }
    return [String(error.message), ...causes(error, new Set([error]), "")].join("\n").trim() || error.name;
  });
}

function formatSafely(write: () => string): string {
  try {
    return write();
  } catch {
    return "the handler threw a value that cannot be printed";
  }
}

function headline(error: unknown): string {
  if (!isError(error)) {
    const plain = typeof error === "string" && error !== "";
    return plain ? error : inspect(error, { depth: 2, breakLength: Infinity, maxArrayLength: 10 }).slice(0, MAX_MESSAGE_CHARS);
  }
  const name = error.name === "Error" ? error.constructor?.name || "Error" : String(error.name);
  const whole = typeof error.message === "string" ? error.message : inspect(error.message);
  const message = error.cause === undefined ? whole : whole.slice(0, MAX_MESSAGE_CHARS);
  // Only these fields are shown, because the other fields of an HTTP client's error often hold the request with its
  // credentials.
  const fields = ["code", "status", "statusCode"].flatMap((field) => {
    const value = (error as unknown as Record<string, unknown>)[field];
    const told = (typeof value === "string" || typeof value === "number") && !message.includes(String(value));
    return told ? [`${field}: ${value}`] : [];
  });
  return `${name}${message && `: ${message}`}${fields.length > 0 ? ` (${fields.join(", ")})` : ""}`;
}

function causes(error: unknown, seen: Set<unknown>, indent: string): string[] {
  if (!isError(error) || seen.size > MAX_CAUSES) {
    return [];
  }
  const lines: string[] = [];
  const add = (label: string, inner: unknown, deeper: string): void => {
    if (!seen.has(inner)) {
      seen.add(inner);
      lines.push(`${indent}${label} ${headline(inner)}`, ...causes(inner, seen, deeper));
    }
  };
  const { errors } = error as AggregateError;
  if (Array.isArray(errors)) {
    errors.slice(0, MAX_ERRORS).forEach((inner, i) => add(`  [${i}]`, inner, `${indent}    `));
    if (errors.length > MAX_ERRORS) {
      lines.push(`${indent}  and ${errors.length - MAX_ERRORS} more`);
    }
  }
  if (error.cause !== undefined) {
    add("Caused by:", error.cause, indent);
  }
  return lines;
}

/**
 * Truncates a text to at most `most` bytes of UTF-8. The result is valid Unicode, because the masters reject half a
 * surrogate pair.
 */
export function cut(text: string, most: number): string {
  const data = Buffer.from(text);
  let end = Math.min(most, data.length);
  while (end < data.length && (data[end]! & 0xc0) === 0x80) {
    end--;
  }
  return data.toString("utf8", 0, end);
}
