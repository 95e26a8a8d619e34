/**
 * Converts between the API's JSON and typed records.
 *
 * Each type in FIELDS is the name of a record or a key of READERS. The suffix "[]" marks a list, and "{}" marks a map.
 * The suffix "?" marks a field that is undefined when absent. Other absent fields get their zero value.
 */

import { isObject, show } from "./checks.js";
import { type Duration, duration, seconds } from "./durations.js";
import { FIELDS } from "./records.js";
import { guard } from "./size-limits.js";
import type { Json } from "./values.js";

const READERS: Record<string, (value: any) => unknown> = {
  string: (value = "") => value,
  boolean: (value = false) => value,
  number: (value = 0) => Number(value),
  bigint: (value = 0) => BigInt(value),
  bytes: (value = "") => Buffer.from(value, "base64"),
  duration: seconds,
  timestamp: (value) => new Date(value),
};

/** Converts the API message `name` to a typed record. Fields that this SDK version does not know are dropped. */
export function toRecord<Record>(name: string, json: Json): Record {
  const record: Json = {};
  for (const [field, type] of Object.entries(FIELDS[name]!)) {
    record[camelCase(field)] = read(type, json[field]);
    if (type === "bytes") {
      guard(record, camelCase(field), json, field);
    }
  }
  return Object.defineProperty(record, "toJSON", { value: toJSON }) as Record;
}

/** Lets JSON.stringify write a record: a bigint becomes a string, and bytes become base64, as in the API. */
function toJSON(this: Json): Json {
  const write = (value: unknown): unknown => (typeof value === "bigint" ? String(value) : Buffer.isBuffer(value) ? value.toString("base64") : value);
  return Object.fromEntries(Object.entries(this).map(([name, value]) => [name, write(value)]));
}

function read(type: string, value: any): unknown {
  if (type.endsWith("?")) {
    return value === undefined ? undefined : read(type.slice(0, -1), value);
  }
  if (type.endsWith("[]")) {
    return (value ?? []).map((item: unknown) => read(type.slice(0, -2), item));
  }
  if (type.endsWith("{}")) {
    return Object.fromEntries(Object.entries(value ?? {}).map(([key, item]) => [key, read(type.slice(0, -2), item)]));
  }
  return READERS[type] ? READERS[type](value) : toRecord(type, value);
}

/** Converts a partial record to the API's JSON, in which null resets a field. The masters validate the values. */
export function fromRecord(name: string, record: unknown): Json {
  if (!isObject(record)) {
    throw new TypeError(`got ${show(record)}, want an object with the fields of ${name}Record`);
  }
  const fields = Object.entries(FIELDS[name]!);
  const json: Json = {};
  for (const [key, value] of Object.entries(record)) {
    const [field, noted] = fields.find(([field]) => camelCase(field) === key) ?? [];
    if (!field) {
      throw new TypeError(`unknown setting "${key}": want one of ${fields.map(([field]) => camelCase(field)).join(", ")}`);
    }
    const type = noted!.replace("?", "");
    if (typeof value === "number" && !Number.isFinite(value)) {
      // JSON would turn the number into null, which resets the field.
      throw new TypeError(`${key}: got ${value}, want a finite number`);
    }
    if (value === null) {
      json[field] = null;
    } else if (value !== undefined) {
      json[field] = type === "duration" ? duration(value as Duration) : type in FIELDS ? fromRecord(type, value) : value;
    }
  }
  return json;
}

function camelCase(name: string): string {
  return name.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase());
}
