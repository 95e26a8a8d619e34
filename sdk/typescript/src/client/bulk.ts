/**
 * Splits a large submit into several requests. A task's position, both in `afterItems` and in errors, is its index in
 * the caller's whole array.
 */

import { NoMaster, Refused, TaskraftError } from "../core/errors.js";
import type { Json } from "../core/values.js";
import type { Submitted } from "../tasks/submitted.js";
import { MAX_BYTES, MAX_TASKS } from "../transport/submit-batcher.js";

/** The bytes reserved for a task id that replaces a position in `afterItems`. */
const ID_BYTES = 20;

/** The tasks that are sent in one request. */
export interface Part {
  /** The position of the part's first task in the caller's array. */
  first: number;
  specs: Json[];
  texts: string[];
}

/** Splits tasks into parts that each fit the masters' limits for one request. */
export function divide(specs: readonly Json[]): Part[] {
  const parts: Part[] = [];
  let size = 0;
  specs.forEach((spec, i) => {
    const text = JSON.stringify(spec);
    const bytes = (first: number): number =>
      Buffer.byteLength(text) + ID_BYTES * dependencyPositions(spec).filter((item) => item < first).length;
    let part = parts.at(-1);
    if (!part || part.specs.length === MAX_TASKS || size + bytes(part.first) > MAX_BYTES) {
      parts.push((part = { first: i, specs: [], texts: [] }));
      size = 0;
    }
    part.specs.push(spec);
    part.texts.push(text);
    size += bytes(part.first) + 1;
  });
  return parts;
}

/** Returns the JSON body of a request that submits the tasks, which are already encoded. */
export function message(texts: readonly string[]): string {
  return `{"tasks":[${texts.join(",")}]}`;
}

/**
 * Throws a RangeError if a task depends on a position that is out of range or in a later part. A single part is not
 * checked, because the masters check it.
 */
export function checkPositions(parts: readonly Part[], total: number): void {
  for (const { first, specs } of parts.length > 1 ? parts : []) {
    specs.forEach((spec, i) => {
      for (const item of dependencyPositions(spec)) {
        const got = `submitMany(): tasks[${first + i}].afterItems: got ${item}`;
        if (!Number.isInteger(item) || item < 0 || item >= total) {
          throw new RangeError(`${got}, want a position below ${total}`);
        }
        if (item >= first + specs.length) {
          throw new RangeError(`${got}, which a later request would submit: put dependencies first, or use batch()`);
        }
      }
    });
  }
}

/** Returns the request body for a part. Dependencies on tasks of earlier parts are converted from positions to ids. */
export function request({ first, specs, texts }: Part, earlier: readonly { id: number }[]): string {
  const rebased = specs.map((spec, i) => {
    const items = dependencyPositions(spec);
    if (first === 0 || items.length === 0) {
      return texts[i]!;
    }
    const after = [...(spec.after ?? []), ...items.filter((item) => item < first).map((item) => String(earlier[item]!.id))];
    const afterItems = items.filter((item) => item >= first).map((item) => item - first);
    return JSON.stringify({ ...spec, after, afterItems, after_items: undefined });
  });
  return message(rebased);
}

/**
 * Converts the error of one request to the error of the whole call. `submitted` lists the tasks that earlier requests
 * have stored. Positions in the error are shifted to count from the start of the caller's array.
 */
export function partialFailure(cause: unknown, submitted: Submitted<unknown>[]): unknown {
  const count = submitted.length;
  if (count === 0) {
    return cause;
  }
  const note = `; the first ${count} tasks were submitted, and are in the error's "submitted"`;
  const shift = (text: string): string => text.replace(/\btasks\[(\d+)\]/g, (_, i: string) => `tasks[${count + Number(i)}]`);
  let error: TaskraftError;
  if (cause instanceof Refused) {
    const fields = Object.entries(cause.fields).map(([field, text]) => ({ field: shift(field), description: shift(text) }));
    const metadata = Object.entries(cause.metadata).map(([key, text]) => [key, key === "item" ? String(count + Number(text)) : shift(text)]);
    const detail = shift(cause.detail) + note;
    error = new Refused(cause.status, { reason: cause.reason, detail, fields, metadata: Object.fromEntries(metadata) });
  } else if (cause instanceof NoMaster) {
    error = new NoMaster(cause.message + note, true);
  } else {
    // The cause is wrapped instead of modified, because other calls may share an abort signal's reason.
    error = new TaskraftError(`${(cause as Error)?.message ?? String(cause)}${note}`, { cause });
  }
  return Object.assign(error, { submitted });
}

function dependencyPositions(spec: Json): number[] {
  const items: unknown = spec.afterItems ?? spec.after_items;
  return Array.isArray(items) ? items.map(Number) : [];
}
