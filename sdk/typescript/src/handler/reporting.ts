/**
 * This module converts the progress and the output that a handler reports. Its functions never throw, because a bad
 * report must not fail a task.
 */

import { inspect, types } from "node:util";

import { show } from "../core/checks.js";
import { asNumber, asText } from "../core/coerce.js";
import { notice } from "../core/log.js";
import type { Json } from "../core/values.js";

/** Converts a fraction to the fields of the API's `Progress`. Returns undefined if the value is not a number. */
export function toFraction(given: unknown): Json | undefined {
  const fraction = readNumber("progress()", "fraction", given);
  return fraction === undefined ? undefined : { fraction: clamp(fraction) };
}

/** Converts two counts to the fields of the API's `Progress`. Returns undefined if either count is not a number. */
export function toCounts(givenDone: unknown, givenTotal: unknown): Json | undefined {
  const readDone = readNumber("progressOf()", "done", givenDone);
  const readTotal = readNumber("progressOf()", "total", givenTotal);
  if (readDone === undefined || readTotal === undefined) {
    return undefined;
  }
  const done = Math.max(readDone, 0);
  const total = Math.max(readTotal, done); // a job may find more rows than it has counted in advance
  const fraction = clamp(done / total);
  // The masters accept only integer counts.
  const whole = Number.isSafeInteger(done) && Number.isSafeInteger(total) && total > 0;
  return whole ? { fraction, done: String(done), total: String(total) } : { fraction };
}

/** Returns the message of a progress report as text. */
export function toMessage(given: unknown): string {
  return given === undefined || given === null ? "" : toText("message", given);
}

/** Returns output as bytes. A value that is neither text nor binary is written as text. */
export function toBytes(given: unknown): Uint8Array {
  try {
    if (ArrayBuffer.isView(given)) {
      return new Uint8Array(given.buffer, given.byteOffset, given.byteLength);
    }
    if (types.isAnyArrayBuffer(given)) {
      return new Uint8Array(given);
    }
    const isBytes = Array.isArray(given) && given.every(Number.isInteger);
    return isBytes ? Buffer.from(given) : Buffer.from(toText("text", given));
  } catch {
    notice("write(): text: the value cannot be read, and is dropped");
    return new Uint8Array();
  }
}

function toText(parameter: string, given: unknown): string {
  try {
    const text = types.isNativeError(given) ? String(given) : asText(given);
    return typeof text === "string" ? text : inspect(given, { breakLength: Infinity });
  } catch {
    notice(`${parameter}: a reported value cannot be printed, and is dropped`);
    return "";
  }
}

function readNumber(where: string, parameter: string, given: unknown): number | undefined {
  let shown = "a value that cannot be printed";
  try {
    const value = asNumber(given);
    if (typeof value === "number" && !Number.isNaN(value)) {
      return value;
    }
    shown = show(given);
  } catch {
    // A revoked proxy throws when it is inspected.
  }
  notice(`${where}: ${parameter}: got ${shown}, want a number; the report is dropped`, `${where} ${parameter}`);
  return undefined;
}

/** Brings a fraction into the range from 0 to 1. NaN, the result of 0 / 0, becomes 0. */
function clamp(fraction: number): number {
  return Math.min(Math.max(fraction || 0, 0), 1);
}
