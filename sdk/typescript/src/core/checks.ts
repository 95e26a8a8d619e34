/** Validates options at run time, for callers whose code is not type-checked. */

import { inspect, types } from "node:util";

import { OPTION_HINTS } from "./bullmq.js";
import { asArray, asDate, asDuration, asFields, asNumber, asText } from "./coerce.js";

/** A validation rule, which describes the values that an option accepts. */
export interface Rule {
  /** Describes the accepted values in error messages, as in "an integer". */
  want: string;
  accepts(value: any): boolean;
  /** Converts a value before `accepts` sees it. The code that reads the option must call `converted`. */
  convert?(value: unknown): unknown;
}

/** A rule for every option of an interface. */
export type Shape<Options> = Record<keyof Options, Rule>;

export function rule(want: string, accepts: (value: any) => boolean): Rule {
  return { want, accepts };
}

/** Returns a rule that applies `convert`, a function of coerce.ts, to a value before it checks the `target` rule. */
export function converting(convert: (value: unknown) => unknown, target: Rule): Rule {
  return { ...target, convert };
}

/** Returns the options of `shape` that are set, with each value converted by its rule. */
export function converted<Options extends object>(options: Options, shape: Record<string, Rule>): Options {
  const entries = Object.entries(shape).map(([name, by]) => [name, convertValue(by, options[name as keyof Options] ?? undefined)]);
  return defined(Object.fromEntries(entries)) as Options;
}

/** Converts a value with the rule's `convert` function, if the rule has such a function. */
export function convertValue(by: Rule | undefined, value: unknown): unknown {
  return by?.convert ? by.convert(value) : value;
}

export function oneOf(...words: string[]): Rule {
  return rule(words.map((word) => `"${word}"`).join(" or "), (value) => words.includes(value));
}

export function listOf(want: string, item: Rule): Rule {
  return rule(want, (value) => Array.isArray(value) && value.every(item.accepts));
}

export function objectOf(want: string, ...kinds: string[]): Rule {
  return rule(want, (value) => isObject(value) && Object.values(value).every((item) => kinds.includes(typeof item)));
}

/** Reports whether a value is an object with named fields, as opposed to an array, a Map or a Promise. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** Returns a copy of an object without its undefined fields, because an undefined option counts as not set. */
export function defined<Fields extends object>(fields: Fields): Partial<Fields> {
  return Object.fromEntries(Object.entries(fields ?? {}).filter(([, value]) => value !== undefined)) as Partial<Fields>;
}

export const text = rule("a string", (value) => typeof value === "string");
export const boolean = rule("true or false", (value) => typeof value === "boolean");
export const integer = rule("an integer", Number.isInteger);
export const callable = rule("a function", (value) => typeof value === "function");
export const date = rule("a valid Date", (value) => types.isDate(value) && !Number.isNaN(value.getTime()));
export const duration = rule(
  'seconds, or text such as "90s"',
  (value) => typeof value === "string" || (typeof value === "number" && !Number.isNaN(value)),
);
export const abortSignal = rule("an AbortSignal", (value) => typeof value?.throwIfAborted === "function");
export const labels = objectOf("an object of strings, numbers or booleans", "string", "number", "boolean", "undefined");
export const amounts = objectOf('an object of numbers, or sizes such as "64GiB"', "string", "number", "undefined");
export const calls = converting(asArray, listOf("an array of calls, from task.call(…)", rule("", (value) => typeof value?.spec === "function")));
export const anyText = converting(asText, text);
export const anyInteger = converting(asNumber, integer);
export const anyDuration = converting(asDuration, duration);
export const anyDate = converting(asDate, date);
export const anyLabels = converting(asFields, labels);
export const anyAmounts = converting(asFields, amounts);

/** Maps the option names of other task queues, in lower case, to Taskraft's names. */
const OPTION_ALIASES: Record<string, string> = {
  attempts: "maxAttempts",
  retries: "maxAttempts",
  jobid: "requestId",
  deduplication: "uniqueKey",
  removeoncomplete: "retain",
  removeonfail: "retain",
  concurrency: "slots",
  lockduration: "ttl",
  connection: "client",
  schema: "input",
  tz: "timeZone",
  host: "masters",
  url: "masters",
};

/** The options that only a task's definition takes, because they apply to all tasks of its kind. */
const DEFINITION_OPTIONS = new Set(["maxRunning", "rate", "burst", "retryOn", "noRetryOn"]);

/** Throws a TypeError if an option is unknown or has the wrong type. `where` names the call in the message. */
export function requireOptions(where: string, options: unknown, shape: Record<string, Rule>): void {
  const found = findProblems(options, shape);
  if (found.length > 0) {
    throw new TypeError(`${where}: ${found.join("; ")}`);
  }
}

/** Validates options like `requireOptions`, but treats a null option as not set. */
export function requireOptionsOrNull(where: string, options: unknown, shape: Record<string, Rule>): void {
  const hasNull = isObject(options) && Object.values(options).includes(null);
  const given = hasNull ? Object.fromEntries(Object.entries(options).map(([name, value]) => [name, value ?? undefined])) : options;
  requireOptions(where, given, shape);
}

function findProblems(options: unknown, shape: Record<string, Rule>): string[] {
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    return [`options: got ${showWithoutUrl(options)}, want an object`];
  }
  if (abortSignal.accepts(options)) {
    return ["options: got an AbortSignal, want { signal }"];
  }
  if (types.isPromise(options) || types.isMap(options) || types.isDate(options)) {
    // The message names only the type, because the content may be secret.
    return [`options: got a ${Object.prototype.toString.call(options).slice(8, -1)}, want a plain object`];
  }
  const found: string[] = [];
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(shape, name)) {
      found.push(`unknown option "${name}": ${hint(name, Object.keys(shape))}`);
    } else if (value !== undefined && !shape[name]!.accepts(convertValue(shape[name], value))) {
      found.push(`${name}: got ${name === "token" ? typeof value : showWithoutUrl(value)}, want ${shape[name]!.want}`);
    }
  }
  return found;
}

/** Returns the error for an option whose value cannot be sent. */
export function invalidOption(name: string, value: unknown, want: string, cause?: unknown): TypeError {
  return new TypeError(`${name}: got ${show(value)}, want ${want}`, cause === undefined ? undefined : { cause });
}

/**
 * Converts an option to the API's JSON with `write`. Throws a TypeError that names the option if `write` fails, or if
 * the result cannot be serialized as JSON.
 */
export function writeOption(name: string, value: unknown, want: string, write: (value: any) => unknown = (same) => same): unknown {
  if (typeof value === "number" && !Number.isFinite(value)) {
    // JSON would turn NaN and Infinity into null, which selects the default.
    throw invalidOption(name, value, "a finite number");
  }
  try {
    const written = write(value);
    if (typeof written === "object" || typeof written === "bigint") {
      JSON.stringify(written);
    }
    return written;
  } catch (e) {
    throw invalidOption(name, value, want, e);
  }
}

/** Throws a TypeError that names the first of the values that cannot be serialized as JSON. */
export function requireWritable(values: object, shape: Record<string, Rule>): void {
  for (const [name, value] of Object.entries(values)) {
    writeOption(name, value, (shape[name] ?? text).want);
  }
}

/**
 * Returns the reason of a cancellation, or throws a TypeError if the caller has passed options in its place. Such
 * options would not bound the call, and the masters would reject them as a reason.
 */
export function reasonOf(method: string, reason: string): string {
  if (isObject(reason) && !reason.toJSON) {
    throw new TypeError(`${method}(): got the reason ${show(reason)}, want a string: ${method}(reason, options)`);
  }
  return reason;
}

/**
 * Returns the known option that the caller probably means by `name`. It matches the exact name, a similar spelling, or
 * another task queue's name for the option.
 */
export function meantBy(name: string, known: string[]): string | undefined {
  const plain = name.toLowerCase().replace(/[_-]/g, "");
  return known.includes(name) ? name : known.find((one) => one === OPTION_ALIASES[plain] || oneEditApart(one.toLowerCase(), plain));
}

function hint(name: string, known: string[]): string {
  if (DEFINITION_OPTIONS.has(name)) {
    return `it belongs to the definition, as in task(kind, { ${name}: … }, handler)`;
  }
  const meant = meantBy(name, known);
  if (meant) {
    return `did you mean "${meant}"?`;
  }
  return Object.hasOwn(OPTION_HINTS, name) ? OPTION_HINTS[name]! : `want one of ${known.join(", ")}`;
}

/** Reports whether two words differ by at most one missing, added or changed letter, or by two swapped letters. */
function oneEditApart(a: string, b: string): boolean {
  let i = 0;
  while (i < a.length && a[i] === b[i]) {
    i++;
  }
  const rests = (skipA: number, skipB: number): boolean => a.slice(i + skipA) === b.slice(i + skipB);
  return rests(1, 0) || rests(0, 1) || rests(1, 1) || (a[i] === b[i + 1] && a[i + 1] === b[i] && rests(2, 2));
}

/** Formats a value like `show`, but hides a value that contains a URL. A URL's credentials or query may be secret. */
function showWithoutUrl(value: unknown): string {
  const shown = show(value);
  return /:\/\/|:\S*@|\?\S*=/.test(shown) ? "a value with a URL" : shown;
}

/** Formats a value for an error message, in at most 120 characters. */
export function show(value: unknown): string {
  return inspect(value, { depth: 1, breakLength: Infinity, maxArrayLength: 4, maxStringLength: 60 }).slice(0, 120);
}
