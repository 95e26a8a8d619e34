/**
 * Validates a submitted task as a master would. Inline mode has no master, and a task in the outbox reaches a master
 * only after the commit.
 */

import { show } from "./checks.js";
import { parseSeconds } from "./durations.js";
import { Refused } from "./errors.js";
import { FIELDS } from "./records.js";
import { decodedSize, largest } from "./size-limits.js";
import type { Json } from "./values.js";

/** How far in the future a task's start time may be. */
const MAX_AHEAD_SECONDS = 100 * 365 * 86400;

/** Returns a description of the problem with a value, or false if the value is valid. */
type Check = (value: any) => string | false;

const integer = (least: number, most: number): Check => (value) =>
  !(Number.isInteger(Number(value)) && value >= least && value <= most) && `got ${show(value)}, want ${least} to ${most}`;

const seconds = (least: number, most: number): Check => (value) =>
  !(parseSeconds(value) >= least && parseSeconds(value) <= most) && `got ${show(value)}, want ${least} to ${most} seconds`;

const text = (most: number): Check => (value) =>
  ((typeof value !== "string" && !Number.isInteger(value)) || Buffer.byteLength(String(value)) > most) && `got ${show(value)}, want a string of at most ${most} bytes`;

const labels: Check = (given) => {
  const entries = Object.entries(given);
  const bad = entries.length > 16 || entries.some(([key, value]) => !key || text(64)(key) || text(256)(value));
  return bad && "want at most 16, with keys of 1 to 64 bytes and values of at most 256";
};

// BEGIN GENERATED from task.proto by make generate.
const LIMITS = {
  kind: text(128),
  content_type: text(128),
  priority: integer(-100, 100),
  delay: seconds(0, 3153600000),
  timeout: seconds(0.001, 2592000),
  max_attempts: integer(1, 100),
  backoff: seconds(0.001, 2592000),
  expires_in: seconds(0.001, 3153600000),
  request_id: text(128),
  retain: seconds(1, 31536000),
  concurrency_key: text(128),
  unique_key: text(128),
  at_latest: seconds(0.001, 3153600000),
  deadline: seconds(0.001, 3153600000),
};
// END GENERATED

const pause = LIMITS.backoff;

const CHECKS: Record<string, Check> = {
  ...LIMITS,
  queue: (name) => !/^([a-z0-9][a-z0-9_.-]{0,63})?$/.test(name) && `got ${show(name)}, want 1 to 64 of the characters a-z 0-9 _ . -, first a letter or digit`,
  run_at: (time) => Date.parse(time) > Date.now() + 1000 * MAX_AHEAD_SECONDS && `got ${time}, want at most 100 years ahead`,
  backoff: ({ base, max }) =>
    (base && pause(base)) || (max && pause(max)) || (parseSeconds(base) > parseSeconds(max) && `got ${max}, want at least the base ${base}`),
  labels,
  require: labels,
};

/**
 * @internal Throws Refused if a master would reject any of the tasks. Each key of `specs` is the prefix of that task's
 * field names in the error. `maxPayload` limits the payloads of callbacks, in bytes.
 */
export function checkSpecs(specs: Record<string, Json>, maxPayload: number): void {
  const fields = Object.entries(specs).flatMap(([prefix, spec]) => findViolations(prefix, spec, maxPayload));
  if (fields.length > 0) {
    throw new Refused(400, { reason: "INVALID_FIELD", detail: `${fields[0]!.field}: ${fields[0]!.description}`, fields });
  }
}

/**
 * @internal Returns "expires_in" or "deadline" if that limit would expire before the task can start. `spec` must have
 * snake_case field names, as in a response.
 */
export function limitBeforeStart(spec: Json): string | undefined {
  const wait = spec.run_at ? (Date.parse(spec.run_at) - Date.now()) / 1000 : parseSeconds(spec.delay);
  return ["expires_in", "deadline"].find((name) => parseSeconds(spec[name]) <= Math.min(wait, parseSeconds(spec.at_latest) || Infinity));
}

function findViolations(prefix: string, given: Json, maxPayload: number, isCallback = false): { field: string; description: string }[] {
  const found: { field: string; description: string }[] = [];
  const add = (name: string, description: string | false | undefined): unknown => description && found.push({ field: prefix + name, description });
  const spec: Json = {};
  for (const [key, value] of Object.entries(given)) {
    const name = key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    if (!Object.hasOwn(FIELDS.TaskSpec!, name)) {
      add(key, "unknown field");
    } else if (value !== null) {
      spec[name] = value;
      add(name, CHECKS[name]?.(value));
    }
  }
  const [bytes, most] = [decodedSize(spec.payload), isCallback ? maxPayload : largest(spec.content_type)];
  add("payload", bytes > most && `got ${bytes} bytes, want at most ${most}`);
  add("run_at", spec.run_at && spec.delay && "cannot be combined with delay");
  const limit = limitBeforeStart(spec);
  add(limit ?? "", limit && "the task would never run: want more than the time until its start, because both count from the submit");
  add("unique_until", spec.unique_until && !spec.unique_key && "given without a unique_key");
  for (const name of ["on_success", "on_dead", "follow_up"]) {
    (spec[name] ?? []).forEach((callback: Json, i: number) =>
      found.push(...findViolations(`${prefix}${name}[${i}].`, callback, maxPayload, true)),
    );
  }
  return found;
}
