/**
 * Converts the values of JavaScript and its usual libraries to the types of options.
 *
 * Each function returns a value without a plain meaning unchanged, so that the caller's check can name the option.
 * Libraries are recognized by their methods, because this package has no dependencies.
 */

import { types } from "node:util";

const DECIMAL = /^\s*[+-]?(\d+(\.\d*)?|\.\d+)\s*$/;
const TIME_WITH_ZONE = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

/** Returns what a method of an object returns, or undefined if the method is missing or throws. */
function callMethod(value: unknown, name: string, ...args: unknown[]): unknown {
  if (typeof value !== "object" || value === null) {
    return undefined;
  }
  try {
    const method = (value as Record<string, unknown>)[name];
    return typeof method === "function" ? method.apply(value, args) : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the text of an object whose class defines one, such as an ObjectId, a Decimal or a URL. */
function ownText(value: unknown): string | undefined {
  if (Array.isArray(value) || ArrayBuffer.isView(value) || types.isDate(value) || types.isNativeError(value)) {
    return undefined; // their texts lose content, or depend on the machine
  }
  const text = callMethod(value, "toString");
  return typeof text === "string" && !text.startsWith("[object ") ? text : undefined;
}

/**
 * Converts a key or a name to a string. `toJSON` takes precedence over `toString`, as in a request's JSON. A number
 * beyond 2^53 stays, because two IDs may have been rounded to that number.
 */
export function asText(value: unknown): unknown {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) {
    return String(value);
  }
  const json = callMethod(value, "toJSON");
  if (typeof json === "string" || Number.isFinite(json)) {
    return String(json);
  }
  return ownText(value) ?? value;
}

/** Converts a bigint, a numeric string or a decimal type to a number. */
export function asNumber(value: unknown): unknown {
  if (typeof value === "number") {
    return value;
  }
  const own = callMethod(value, "toNumber");
  if (typeof own === "number") {
    return own;
  }
  const text = asText(value);
  return typeof text === "string" && DECIMAL.test(text) ? Number(text) : value;
}

/** Converts a number in any form, or a duration of Luxon, Day.js, Moment or Temporal, to seconds. */
export function asDuration(value: unknown): unknown {
  const seconds = callMethod(value, "as", "seconds") ?? callMethod(value, "total", "seconds");
  return typeof seconds === "number" ? seconds : asNumber(value);
}

/** Converts a time of Luxon, Day.js, Moment or Temporal, or ISO 8601 text with a zone, to a Date. */
export function asDate(value: unknown): unknown {
  if (typeof value === "string") {
    const day = TIME_WITH_ZONE.exec(value)?.[1];
    // Date would read 31 February as a day in March.
    return day && new Date(day).toJSON()?.startsWith(day) ? new Date(value) : value;
  }
  const date = callMethod(value, "toJSDate") ?? callMethod(value, "toDate");
  if (types.isDate(date)) {
    return date;
  }
  const milliseconds = (value as { epochMilliseconds?: unknown } | null | undefined)?.epochMilliseconds;
  return typeof milliseconds === "number" ? new Date(milliseconds) : value;
}

/** Converts a time zone of Luxon to its IANA name, and other objects to their text. */
export function asTimeZone(value: unknown): unknown {
  const name = (value as { ianaName?: unknown } | null | undefined)?.ianaName;
  return typeof name === "string" ? name : asText(value);
}

/** Converts a Set to an array. It leaves a generator alone, because an option is read again for every submit. */
export function asArray(value: unknown): unknown {
  return types.isSet(value) ? [...value] : value;
}

/** Converts labels or amounts, which may be in a Map, to an object. Bigints and objects with a text become strings. */
export function asFields(value: unknown): unknown {
  const isMap = types.isMap(value);
  if (!isMap && Object.prototype.toString.call(value) !== "[object Object]") {
    return value;
  }
  const entries = isMap ? [...value] : Object.entries(value as object);
  return Object.fromEntries(entries.map(([name, item]) => [name, typeof item === "bigint" ? String(item) : (ownText(item) ?? item)]));
}
