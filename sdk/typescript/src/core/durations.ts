/** Converts durations between the forms that users write and the form of the API's JSON. */

/** A duration: a number of seconds, or text such as "90s", "5m" or "1h 30m". */
export type Duration = number | string;

/** The unit names that the masters accept, each with its length in seconds. Most names are case-insensitive. */
const UNITS: [RegExp, number][] = [
  [/^ns$/i, 1e-9],
  [/^[uµμ]s$/i, 1e-6],
  [/^(ms|msecs?|milliseconds?)$/i, 1e-3],
  [/^(s|secs?|seconds?)$/i, 1],
  [/^m$/, 60], // only in lower case, because "M" may mean a month
  [/^(mins?|minutes?)$/i, 60],
  [/^(h|hrs?|hours?)$/i, 3600],
  [/^(d|days?)$/i, 86400],
  [/^(w|weeks?)$/i, 604800],
];
const PART = /(\d+(?:\.\d+)?|\.\d+)\s*([a-zµμ]+)\s*/gi;

/** Converts a duration to seconds. Returns NaN if the value is not a valid duration. */
export function parseSeconds(value: unknown): number {
  if (typeof value !== "string") {
    return typeof value === "number" ? value : NaN;
  }
  const text = value.trim();
  if (/^\d+(\.\d+)?$/.test(text)) {
    return Number(text);
  }
  let sum = 0;
  const rest = text.replace(PART, (_, count: string, unit: string) => {
    sum += Number(count) * (UNITS.find(([names]) => names.test(unit))?.[1] ?? NaN);
    return "";
  });
  return text && !rest ? sum : NaN;
}

/** Converts a duration to seconds, for a wait in this process. Throws a TypeError if the duration is invalid. */
export function toSeconds(value: Duration): number {
  const found = parseSeconds(value);
  if (Number.isNaN(found)) {
    throw new TypeError(`got the duration ${String(value)}, want seconds, or text such as "90s" and "5m"`);
  }
  return found;
}

/** Reports whether a duration is below zero, as `due - now` is for a time in the past. */
export function isNegative(value: Duration): boolean {
  return typeof value === "number" ? value < 0 : typeof value === "string" && /^\s*-/.test(value) && parseSeconds(value.replace("-", "")) >= 0;
}

/** Formats a duration for the API's JSON. Text is passed on unchanged. */
export function duration(value: Duration): string {
  return typeof value === "number" ? `${value.toFixed(9).replace(/\.?0+$/, "")}s` : value;
}

/** Converts a duration in a response, such as "1.5s", to seconds. A missing duration is 0. */
export function seconds(text = ""): number {
  return parseFloat(text) || 0;
}
