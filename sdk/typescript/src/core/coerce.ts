/**
 * Converts the values of JavaScript and of popular libraries to the types that options need.
 *
 * Each function returns a value unchanged if it has no obvious conversion, so that the caller's validation can reject
 * the value and name the option. Libraries are recognized by their methods, because this package does not depend on
 * them.
 */

import { types } from "node:util";

const DECIMAL = /^\s*[+-]?(\d+(\.\d*)?|\.\d+)\s*$/;
const TIME_WITH_ZONE = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

/** Calls a method of an object, and returns the result. Returns undefined if the method is missing or throws. */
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

/** Returns the string form of an object whose class defines `toString`, such as an ObjectId, a Decimal or a URL. */
function customString(value: unknown): string | undefined {
  if (Array.isArray(value) || ArrayBuffer.isView(value) || types.isDate(value) || types.isNativeError(value)) {
    // The string forms of these types lose content, or depend on the machine.
    return undefined;
  }
  const text = callMethod(value, "toString");
  return typeof text === "string" && !text.startsWith("[object ") ? text : undefined;
}

/**
 * Converts a key or a name to a string. `toJSON` takes precedence over `toString`, as in a request's JSON. A number
 * beyond 2^53 is not converted, because two different IDs may have been rounded to that number.
 */
export function asText(value: unknown): unknown {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) {
    return String(value);
  }
  const json = callMethod(value, "toJSON");
  if (typeof json === "string" || Number.isFinite(json)) {
    return String(json);
  }
  return customString(value) ?? value;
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
    // The day is checked, because Date would read 31 February as a day in March.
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

/**
 * Converts a Set to an array. A generator is not converted, because it could be read only once, and an option is read
 * again for every submit.
 */
export function asArray(value: unknown): unknown {
  return types.isSet(value) ? [...value] : value;
}

/**
 * Converts labels or resource amounts, given as a Map or an object, to a plain object. Bigints, and objects that define
 * `toString`, become strings.
 */
export function asFields(value: unknown): unknown {
  const isMap = types.isMap(value);
  if (!isMap && Object.prototype.toString.call(value) !== "[object Object]") {
    return value;
  }
  const entries = isMap ? [...value] : Object.entries(value as object);
  return Object.fromEntries(entries.map(([name, item]) => [name, typeof item === "bigint" ? String(item) : (customString(item) ?? item)]));
}
