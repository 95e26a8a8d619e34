/**
 * Reads an exported task record in any of the forms in which users save it, and checks that it is complete enough to
 * replay.
 */

import { readFileSync } from "node:fs";

import { isObject } from "../core/checks.js";
import { CannotReplay } from "../core/errors.js";
import { missingBlobReference } from "../core/size-limits.js";
import { decodeText } from "../core/textfile.js";
import type { Json } from "../core/values.js";
import { countReceived, isMarker, isSagaWait, isSignal } from "../workflow/history.js";

const EXPORT_HINT = "export it with `taskraft task get ID -o json`";
const DATA_FIELDS = ["payload", "payload_blob", "result", "result_blob"];

/**
 * @internal Returns a copy of an exported record in the form of the HTTP API, which omits empty fields. Throws
 * CannotReplay if `history` is not the record of exactly one task.
 */
export function readExport(history: object | string): Json {
  const given = typeof history === "string" || history instanceof Uint8Array || history instanceof URL ? parse(history) : history;
  let found = isObject(given) ? (given.task ?? given.tasks ?? given) : given;
  if (Array.isArray(found)) {
    if (found.length !== 1) {
      throw new CannotReplay(`the history has ${found.length} tasks, want one: ${EXPORT_HINT}`);
    }
    found = found[0];
  }
  if (!isObject(found) || !isObject(found.spec) || !found.id) {
    throw new CannotReplay(`the history is not the record of a task: ${EXPORT_HINT}`);
  }
  const { steps = [], waits = [], ...record } = normalizeMessage(found);
  return { ...record, spec: normalizeMessage(found.spec), steps: steps.map(normalizeMessage), waits: waits.map(normalizeMessage) };
}

function parse(history: string | Uint8Array | URL): any {
  const isText = typeof history === "string" && /^\s*[[{]/.test(history);
  let text: string;
  if (history instanceof Uint8Array) {
    text = decodeText(history, "the history");
  } else {
    text = isText ? history : decodeText(readFileSync(history), String(history));
  }
  try {
    return JSON.parse(text.trim()); // trim() also removes a byte order mark
  } catch (e) {
    throw new CannotReplay(`the history is not JSON (${(e as Error).message}): ${EXPORT_HINT}`);
  }
}

/**
 * Converts one message to the form of the HTTP API. The message may be a typed record, or have default values filled
 * in.
 */
function normalizeMessage(message: Json): Json {
  const json: Json = {};
  for (const [name, given] of Object.entries(message)) {
    const field = name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    let value = given;
    if (given instanceof Uint8Array) {
      value = Buffer.from(given).toString("base64");
    } else if (given instanceof Date) {
      value = given.toISOString();
    } else if (field === "task" || field === "input_digest") {
      value = Number(given) && String(given);
    }
    if (value) {
      json[field] = value;
    }
  }
  return json;
}

/** @internal Throws CannotReplay if the masters have left the payload or the results out of a record. */
export function checkWhole(record: Json): void {
  const { id, state, spec, steps, summary, result_restricted } = record;
  const { queue = "default" } = spec;
  if (record.payload_removed) {
    throw new CannotReplay(`task ${id} was archived without its payload and steps`);
  }
  const holders: Json[] = [spec, ...steps];
  if (!holders.some(hasData) && (summary || result_restricted || holders.some(({ content_type }) => content_type))) {
    const row = `it is a row of a list: ${EXPORT_HINT}`;
    const role = `it was exported with a token that lacks the role read on queue ${queue}`;
    const why = summary ? row : result_restricted ? role : `${role}, or ${row}`;
    throw new CannotReplay(`the record of task ${id} lacks its payload and step results: ${why}`);
  }
  const results: Json[] = steps.filter(mayHaveResult);
  if (state === "SUCCEEDED" && !results.some(hasData) && results.some(({ name = "" }) => !isMarker(name))) {
    const advice = `export an unfinished task, or run \`taskraft queue set ${queue} --keep-steps\` before the next one succeeds`;
    throw new CannotReplay(`task ${id} has succeeded, and its step results were dropped: ${advice}`);
  }
}

function mayHaveResult(step: Json): boolean {
  return (isSignal(step) || ["STEP_RUN", "STEP_CALL", "STEP_RESTART"].includes(step.kind)) && !step.error && !step.unreceived;
}

function hasData(holder: Json): boolean {
  return DATA_FIELDS.some((field) => field in holder);
}

/**
 * @internal Throws CannotReplay if the record has only a blob reference for a value that the handler needs. If
 * `canDownload` is true, the results of child tasks are exempt, because the replay downloads them itself.
 */
export function checkLargeValues({ id, spec, steps }: Json, canDownload: boolean): void {
  const restarted = steps.some(({ kind }: Json) => kind === "STEP_RESTART");
  const missing = missingBlobReference(spec, "payload") && !restarted ? ["the payload"] : [];
  for (const step of steps) {
    const needed = step.kind === "STEP_CALL" ? !canDownload : step.kind !== "STEP_VALUE" && step.kind !== "STEP_ANSWER";
    if (needed && (missingBlobReference(step, "result") || step.omitted)) {
      missing.push(`the result of "${step.name ?? "the restart"}"`);
    }
  }
  if (missing.length > 0) {
    const more = missing.length > 1 ? ` and ${missing.length - 1} more values` : "";
    const advice = canDownload ? "retention has removed it" : "pass the task's id and a client, to download large values";
    throw new CannotReplay(`the record of task ${id} lacks ${missing[0]}${more}: ${advice}`);
  }
}

/**
 * @internal Returns the signals that the handler is known to have received. A signal that arrived before the handler
 * waited for it may still be unread. Such a signal counts only if it was answered, or if the handler has waited for a
 * later signal with that name.
 */
export function receivedSignals({ steps, waits }: Json): Json[] {
  const signals: Json[] = steps.filter((step: Json) => isSignal(step) && !isSagaWait(step));
  const counts = countReceived(steps, waits);
  return signals.filter(({ name, index = 0 }) => index < (counts.get(name) ?? 0));
}
