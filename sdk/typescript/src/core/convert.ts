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

type Reader = (value: any) => unknown;

/** A field of a record, with its name in the API's JSON and in the record. */
interface Field {
  name: string;
  property: string;
  read: Reader;
  isBytes: boolean;
}

const READERS: Record<string, Reader> = {
  string: (value = "") => value,
  boolean: (value = false) => value,
  number: (value = 0) => Number(value),
  bigint: (value = 0) => BigInt(value),
  bytes: (value = "") => Buffer.from(value, "base64"),
  duration: seconds,
  timestamp: (value) => new Date(value),
};

/** The fields of each record that has been converted, and an object with their properties. */
const layouts = new Map<string, { fields: Field[]; blank: Json }>();

/** Converts the API message `name` to a typed record. Fields that this SDK version does not know are dropped. */
export function toRecord<Record>(name: string, json: Json): Record {
  const { fields, blank } = layouts.get(name) ?? addLayout(name);
  // V8 copies an object much faster than it adds dozens of properties, after which it would also use a hash table.
  const record = { ...blank };
  for (const { name: field, property, read, isBytes } of fields) {
    record[property] = read(json[field]);
    if (isBytes) {
      guard(record, property, json, field);
    }
  }
  return Object.defineProperty(record, "toJSON", { value: toJSON }) as Record;
}

function addLayout(record: string): { fields: Field[]; blank: Json } {
  const fields = Object.entries(FIELDS[record]!).map(([name, type]) => ({ name, property: camelCase(name), read: readerOf(type), isBytes: type === "bytes" }));
  const layout = { fields, blank: Object.fromEntries(fields.map(({ property }) => [property, undefined])) };
  layouts.set(record, layout);
  return layout;
}

/** Lets JSON.stringify write a record: a bigint becomes a string, and bytes become base64, as in the API. */
function toJSON(this: Json): Json {
  const write = (value: unknown): unknown => (typeof value === "bigint" ? String(value) : Buffer.isBuffer(value) ? value.toString("base64") : value);
  return Object.fromEntries(Object.entries(this).map(([name, value]) => [name, write(value)]));
}

function readerOf(type: string): Reader {
  if (type.endsWith("?")) {
    const read = readerOf(type.slice(0, -1));
    return (value) => (value === undefined ? undefined : read(value));
  }
  if (type.endsWith("[]")) {
    const read = readerOf(type.slice(0, -2));
    return (value) => (value ?? []).map((item: unknown) => read(item));
  }
  if (type.endsWith("{}")) {
    const read = readerOf(type.slice(0, -2));
    return (value) => (value ? Object.fromEntries(Object.entries(value).map(([key, item]) => [key, read(item)])) : {});
  }
  return READERS[type] ?? ((value) => toRecord(type, value));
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
