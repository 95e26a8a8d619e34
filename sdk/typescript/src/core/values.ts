/**
 * Values as the JSON of payloads and results, in the form that Go's package task uses: bytes are
 * base64, times RFC 3339.
 */

import { types } from "node:util";

import { warn } from "./log.js";

export const CONTENT_TYPE = "application/json";

/** An object of the API's JSON, whose fields depend on the request. */
export type Json = Record<string, any>;

/**
 * What a value is on the other side: dates and bytes are text there, sets are lists.
 *
 * A bigint is a decimal string, or what the program's own `BigInt.prototype.toJSON` returns. Unless that method is declared,
 * its type is `any`, the only one that fits both a string and the programs that assign a result to the handler's own type.
 */
export type Sent<T> = 0 extends 1 & T
  ? T
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends Uint8Array
      ? string
      : T extends { toJSON(): infer J }
        ? J
        : T extends ReadonlySet<infer V>
          ? Sent<V>[]
          : T extends ReadonlyMap<string, infer V>
            ? Record<string, Sent<V>>
            : T extends object
              ? { [K in keyof T]: Sent<T[K]> }
              : T extends bigint
                ? any
                : T;

/**
 * Writes a value as JSON, in base64. Nothing stays nothing. Throws a TypeError for what JSON cannot express, and
 * warns of what it would lose silently. `what` names the value in the warning.
 */
export function encode(value: unknown, what = "a value"): string | undefined {
  return encodeWith(replace, value, what);
}

/** Writes a result as `encode` does, and a bigint as a decimal string. Its work is done, so an error would come too late. */
export function encodeResult(value: unknown, what: string): string | undefined {
  return encodeWith(replaceInResult, value, what);
}

/**
 * Writes an input as `encode` does, but throws a TypeError with the path of a part that JSON would lose. With `exact`,
 * it also throws for a part that would arrive as another value, except that a value with `toJSON` may become its JSON.
 */
export function encodeInput(value: unknown, what: string, exact = false): string | undefined {
  const replacer = exact ? replaceExactly : replaceInInput;
  try {
    return encodeWith(replacer, value, what);
  } catch (e) {
    throw e instanceof Unsendable ? new TypeError(`${what}${pathOfFailure(replacer, value)}: ${e.problem}`) : e;
  }
}

/** A part of a value that cannot be sent. */
class Unsendable extends TypeError {
  constructor(
    key: string,
    readonly problem: string,
  ) {
    super(`${problem}${place(key)}`);
  }
}

/** Encodes a value again, to find the path at which the replacer throws. The first run would be slower if it kept paths. */
function pathOfFailure(replacer: typeof replace, value: unknown): string {
  const paths = new Map<unknown, string>();
  let path = "";
  try {
    JSON.stringify(value, function (this: Json, key: string, part: unknown) {
      const step = Array.isArray(this) ? `[${key}]` : `.${key.slice(0, 60)}`;
      path = paths.has(this) ? paths.get(this) + step : "";
      const replaced = replacer.call(this, key, part);
      paths.set(replaced, path);
      return replaced;
    });
  } catch {
    return path && `, at ${path.replace(/^\./, "")}`;
  }
  return "";
}

function encodeWith(replacer: typeof replace, value: unknown, what: string): string | undefined {
  subject = what;
  const text = JSON.stringify(value, replacer);
  if (text === undefined && value !== undefined) {
    throw new TypeError(`a ${typeof value} has no form in JSON`);
  }
  return text === undefined ? undefined : toBase64(text);
}

const scratch = Buffer.alloc(4096); // creating a Buffer costs more than encoding a short text

function toBase64(text: string): string {
  return 3 * text.length <= scratch.length ? scratch.toString("base64", 0, scratch.write(text)) : Buffer.from(text).toString("base64");
}

/** Reads JSON in base64. A person may have written it, so no content type is JSON's, too. */
export function decode(data = "", contentType = ""): unknown {
  if (contentType && contentType !== CONTENT_TYPE && contentType.split(";", 1)[0]!.trim().toLowerCase() !== CONTENT_TYPE) {
    throw new TypeError(`content type "${contentType.slice(0, 128)}", want ${CONTENT_TYPE}`);
  }
  if (!data) {
    return undefined;
  }
  const text = Buffer.from(data, "base64").toString();
  return /(?<![\d.])\d{16}/.test(text) ? JSON.parse(text, reviveExactInteger) : JSON.parse(text);
}

/**
 * Replaces the reason why a decrypted value cannot be decoded. Such a reason may quote the value,
 * and errors, output and logs are not encrypted.
 */
export const WITHHELD = "the value does not fit its type (the details are withheld, because it is encrypted)";

/** Is `decode` for content that may have been decrypted, which `key` shows. Its error then quotes nothing. */
export function decodeContent({ data, type, key }: { data?: string | undefined; type?: string | undefined; key?: number | undefined }): unknown {
  try {
    return decode(data, type);
  } catch (e) {
    throw key === undefined ? e : new TypeError(WITHHELD);
  }
}

/** Returns a bigint for an integer that a number would round, such as a 64-bit id from Go or Python. */
function reviveExactInteger(_: string, value: unknown, { source = "" }: { source?: string } = {}): unknown {
  return /^-?\d{16,}$/.test(source) && String(value) !== source ? BigInt(source) : value;
}

let subject = ""; // of the running encode; a closure for each call would cost more than most payloads

function replaceInResult(this: Json, key: string, value: unknown): unknown {
  return typeof value === "bigint" ? String(value) : replace.call(this, key, value);
}

function replaceInInput(this: Json, key: string, value: unknown): unknown {
  return convert(this, key, value, rejectLoss);
}

function replaceExactly(this: Json, key: string, value: unknown): unknown {
  const replaced = convert(this, key, value, rejectLoss);
  if (value === undefined && Array.isArray(this)) {
    throw new Unsendable(key, "undefined would arrive as null");
  }
  if (typeof value !== "object" || value === null || (replaced === value && (Array.isArray(value) || !inheritsMembers(value)))) {
    return replaced;
  }
  const type = this[key]?.constructor?.name ?? "object";
  throw new Unsendable(key, `this ${type} would arrive as plain JSON: convert it, or give the task an input schema`);
}

/** Reports whether an object has methods or getters from a class, which JSON drops. The root prototype may be of another realm. */
function inheritsMembers(value: object): boolean {
  for (let base = Object.getPrototypeOf(value); base && Object.getPrototypeOf(base); base = Object.getPrototypeOf(base)) {
    if (Object.getOwnPropertyNames(base).some((name) => name !== "constructor" && name !== "toJSON")) {
      return true;
    }
  }
  return false;
}

function replace(this: Json, key: string, value: unknown): unknown {
  return convert(this, key, value, warnOfLoss);
}

/** Reports a part of a value that JSON loses. */
type Lose = (key: string, what: string, fate: string) => void;

function convert(holder: Json, key: string, value: unknown, lose: Lose): unknown {
  switch (typeof value) {
    case "object":
      return convertObject(key, value, holder[key], lose);
    case "number":
      if (!Number.isFinite(value)) {
        throw new Unsendable(key, `${value} has no form in JSON`);
      }
      break;
    case "bigint":
      throw new Unsendable(key, "a BigInt has no form in JSON: convert it to a string");
    case "function":
    case "symbol":
      if (key) {
        lose(key, `a ${typeof value}`, "is left out");
      }
  }
  return value;
}

/** `value` is what toJSON has made of `original`. */
function convertObject(key: string, value: object | null, original: unknown, lose: Lose): unknown {
  if (value === null) {
    if (original !== null && types.isDate(original)) {
      lose(key, "an invalid Date", "becomes null");
    }
    return value;
  }
  if (value === original && (Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype)) {
    return value;
  }
  if (types.isUint8Array(original)) {
    return Buffer.from(original.buffer, original.byteOffset, original.byteLength).toString("base64");
  }
  if (types.isSet(value)) {
    return [...value];
  }
  if (types.isMap(value)) {
    if ([...value.keys()].some((name) => typeof name === "object")) {
      lose(key, "a Map with objects as keys", "loses entries");
    }
    return Object.fromEntries(value);
  }
  const type = Object.prototype.toString.call(value).slice(8, -1);
  if (LOST.test(type)) {
    lose(key, `an object of the type ${type}`, type === "Promise" ? "becomes {}: is an await missing?" : "loses its content");
  }
  return value;
}

/** The built-in types whose content JSON.stringify does not see. */
const LOST = new RegExp(
  "^(Promise|Error|RegExp|Weak.*|.*Buffer|.*\\dArray|DataView|.*(Stream|Iterator|Generator)|" +
    "Blob|File|Headers|FormData|URLSearchParams|Request|Response)$",
);

function rejectLoss(key: string, what: string, fate: string): never {
  throw new Unsendable(key, `${what} cannot survive JSON, and ${fate}`);
}

/** A result is sent all the same, because its work is done, and a handler may return a value that nobody reads. */
function warnOfLoss(key: string, what: string, fate: string): void {
  warn(`${subject} has ${what}${place(key)}, which cannot survive JSON and ${fate}`, `${subject} ${what}`);
}

function place(key: string): string {
  return key ? ` (at ${JSON.stringify(key.slice(0, 60))})` : "";
}
