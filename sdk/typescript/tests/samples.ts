/** Values of JavaScript and its usual libraries, with what each means. The classes have the methods of the real ones. */

import { call } from "taskraft";

/** A value, and its meanings. A meaning that is missing must not be guessed silently. */
export interface Sample {
  make(): unknown;
  /** As a key or a name. */
  text?: string;
  /** As the value of a label, if that differs from `text`. */
  label?: string;
  number?: number;
  /** As a duration, if that differs from `number`. */
  seconds?: number;
  time?: Date;
  flag?: boolean;
  zone?: string;
  fields?: Record<string, string>;
  items?: number[];
  /** The kinds of its calls. */
  kinds?: string[];
  /** As a result. */
  json?: unknown;
  noJson?: true;
}

/** The same date next year, across a leap day, in whole seconds. */
export const NEXT_YEAR = new Date(1000 * (Math.floor(Date.now() / 1000) + 366 * 86400));
const ISO = NEXT_YEAR.toISOString();
const HEX = "65a1f0c2e4b0a1b2c3d4e5f6";
const ULID = "01ARZ3NDEKTSV4RRFFQ69G5FAV";

/** Returns an instance of a class with these members. Like the libraries' objects, it has a field with its state. */
function instance(members: object): object {
  return Object.assign(Object.create(members), { state: {} });
}

function decimal(text: string): object {
  return instance({ toJSON: () => text, toString: () => text, toNumber: () => Number(text), [Symbol.toStringTag]: "Decimal" });
}

function* generate(): Generator<number> {
  yield 1;
}

function circular(): object {
  const value: Record<string, unknown> = {};
  value.self = value;
  return value;
}

enum Tier {
  Gold = "gold",
}

export const SAMPLES: Record<string, Sample> = {
  null: { make: () => null, json: null },
  true: { make: () => true, flag: true, label: "true", json: true },
  false: { make: () => false, flag: false, label: "false", json: false },
  NaN: { make: () => NaN, label: "NaN", noJson: true },
  Infinity: { make: () => Infinity, label: "Infinity", noJson: true },
  zero: { make: () => 0, text: "0", number: 0, json: 0 },
  "a whole number": { make: () => 7, text: "7", number: 7, json: 7 },
  "a negative number": { make: () => -3, text: "-3", number: -3, json: -3 },
  "a fraction": { make: () => 0.5, label: "0.5", number: 0.5, json: 0.5 },
  "a huge number": { make: () => 1e30, label: "1e+30", number: 1e30, json: 1e30 },
  "a bigint": { make: () => 7n, text: "7", number: 7, json: "7" },
  "a 64-bit ID": { make: () => 9007199254740993n, text: "9007199254740993", number: 2 ** 53, json: "9007199254740993" },
  "a numeric string": { make: () => "7", text: "7", number: 7, json: "7" },
  "a duration as text": { make: () => "5m", text: "5m", seconds: 300, json: "5m" },
  "a negative duration as text": { make: () => "-5m", text: "-5m", seconds: -300, json: "-5m" },
  "an enum": { make: () => Tier.Gold, text: "gold", json: "gold" },
  "a ULID": { make: () => ULID, text: ULID, json: ULID },
  "a lone surrogate": { make: () => "a\ud83d", json: "a\ud83d" },
  "a long string": { make: () => "é".repeat(400), json: "é".repeat(400) },
  "ISO 8601 text": { make: () => ISO, text: ISO, time: NEXT_YEAR, json: ISO },
  "a time without a zone": { make: () => "2031-01-01T09:00:00", text: "2031-01-01T09:00:00" },
  "31 February": { make: () => "2031-02-31T09:00:00Z", text: "2031-02-31T09:00:00Z" },
  "a Date": { make: () => NEXT_YEAR, text: ISO, label: undefined, time: NEXT_YEAR, json: ISO },
  "an invalid Date": { make: () => new Date(NaN), json: null },
  "an ObjectId": { make: () => instance({ toJSON: () => HEX, toString: () => HEX }), text: HEX, json: HEX },
  "an ID with only toString": { make: () => instance({ toString: () => "user-7" }), text: "user-7" },
  "a whole Decimal": { make: () => decimal("7"), text: "7", number: 7, json: "7" },
  "a fractional Decimal": { make: () => decimal("0.5"), text: "0.5", number: 0.5, json: "0.5" },
  "a time of Luxon": { make: () => instance({ toJSDate: () => NEXT_YEAR, toJSON: () => ISO, toString: () => ISO }), text: ISO, time: NEXT_YEAR, json: ISO },
  "a time of Day.js": {
    make: () => instance({ toDate: () => NEXT_YEAR, toISOString: () => ISO, toJSON: () => ISO, toString: () => NEXT_YEAR.toUTCString() }),
    text: ISO,
    label: NEXT_YEAR.toUTCString(),
    time: NEXT_YEAR,
    json: ISO,
  },
  "an instant of Temporal": { make: () => instance({ epochMilliseconds: NEXT_YEAR.getTime(), toJSON: () => ISO, toString: () => ISO }), text: ISO, time: NEXT_YEAR },
  "a duration of Luxon": { make: () => instance({ as: () => 300, toJSON: () => "PT5M", toString: () => "PT5M" }), text: "PT5M", seconds: 300, json: "PT5M" },
  "a zone of Luxon": { make: () => instance({ ianaName: "Asia/Tokyo" }), zone: "Asia/Tokyo" },
  "a URL": { make: () => new URL("https://example.org/a"), text: "https://example.org/a", json: "https://example.org/a" },
  "an object": { make: () => ({ gpu: 1n }), fields: { gpu: "1" }, json: { gpu: "1" } },
  "an object without a prototype": { make: () => Object.create(null), fields: {}, json: {} },
  "a circular object": { make: circular, noJson: true },
  "a Map": { make: () => new Map([["gpu", 1]]), fields: { gpu: "1" }, json: { gpu: 1 } },
  "a pair": { make: () => [1, 2], items: [1, 2], json: [1, 2] },
  "a list of delays": { make: () => [1, 2, 3], items: [1, 2, 3], json: [1, 2, 3] },
  "a Set": { make: () => new Set([1]), items: [1], json: [1] },
  "a Set of calls": { make: () => new Set([call("next")]), kinds: ["next"] },
  "a generator": { make: generate },
  "a Buffer": { make: () => Buffer.from([0xff, 0]), json: "/wA=" },
  "a Float32Array": { make: () => new Float32Array(2) },
  "an Error": { make: () => new Error("no") },
  "a promise": { make: () => Promise.resolve() },
  "a symbol": { make: () => Symbol("a"), noJson: true },
  "a function": { make: () => generate, noJson: true },
};
