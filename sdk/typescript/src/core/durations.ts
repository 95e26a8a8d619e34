/** Durations, as users write them and as the API's JSON has them. */

/** Seconds, or text such as "90s", "5m" and "1h 30m". */
export type Duration = number | string;

/** The spellings that masters accept, in any case, and their seconds. */
const UNITS: [RegExp, number][] = [
  [/^ns$/i, 1e-9],
  [/^[uµμ]s$/i, 1e-6],
  [/^(ms|msecs?|milliseconds?)$/i, 1e-3],
  [/^(s|secs?|seconds?)$/i, 1],
  [/^m$/, 60], // M may mean a month
  [/^(mins?|minutes?)$/i, 60],
  [/^(h|hrs?|hours?)$/i, 3600],
  [/^(d|days?)$/i, 86400],
  [/^(w|weeks?)$/i, 604800],
];
const PART = /(\d+(?:\.\d+)?|\.\d+)\s*([a-zµμ]+)\s*/gi;

/** Returns the seconds of a duration, or NaN if it is none. */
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

/** Returns the seconds of a duration that this process has to wait for. */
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

/** Writes a duration as the API's JSON has it. */
export function duration(value: Duration): string {
  return typeof value === "number" ? `${value.toFixed(9).replace(/\.?0+$/, "")}s` : value;
}

/** Reads a duration of a response. */
export function seconds(text = ""): number {
  return parseFloat(text) || 0;
}
