/** The size of a history, and its limits. */

import { BLOBS, LONG_HISTORIES, WORKFLOWS } from "../core/feature.js";
import { decodedSize } from "../core/sizes.js";
import type { Json } from "../core/values.js";

const BASIC_LIMITS = { steps: 1000, bytes: 1 << 20 }; // below WORKFLOWS
export const LIMITS = { steps: 20_000, bytes: 2 << 20 };
export const MAX_RESULT_BYTES = 64 << 20; // of all steps
const REFERENCE = 73; // bytes of the longest reference of a blob

/** Adds up the steps of a history. */
export class HistorySize {
  /** Bytes without blobs. */
  inline = 0;
  /** Bytes of large results, except those of child tasks. */
  blobs = 0;
  /** The part of `inline` that is the results of the handler's functions. */
  results = 0;
  /** The signals that arrived before a wait asked for them, and their part of `inline`. */
  earlySignals = 0;
  earlyBytes = 0;

  copy(): HistorySize {
    return Object.assign(new HistorySize(), this);
  }

  /** Counts a step of an assignment, or a new one, which has no kind. */
  add(step: Json): void {
    const { name = "", result, result_blob, content_type = "", error = "", omitted, since } = step;
    const kind = step.kind ?? (error ? "STEP_FAILURE" : "STEP_RUN");
    const resultSize = result_blob === undefined ? decodedSize(result) : REFERENCE;
    const size = Buffer.byteLength(name + content_type + (omitted ? "" : error)) + resultSize;
    this.inline += size;
    if (result_blob !== undefined && kind !== "STEP_CALL") {
      this.blobs += Number(result_blob.split("-")[1] ?? decodedSize(result));
    }
    if (kind === "STEP_RUN") {
      this.results += resultSize;
    } else if ((kind === "STEP_SIGNAL" || kind === "STEP_REPEATED_SIGNAL") && !error && !since) {
      this.earlySignals++;
      this.earlyBytes += size;
    }
  }

  /** Returns the limit that keeps a history of `count` steps from growing at a feature level, if there is one. */
  exceeded(count: number, level: number): string | undefined {
    const most = level >= WORKFLOWS ? LIMITS : BASIC_LIMITS;
    let size = this.inline;
    let results = this.blobs;
    let what = "results";
    if (level < BLOBS) {
      size += this.blobs; // the worker has sent them inline
    } else if (level >= LONG_HISTORIES) {
      count -= this.earlySignals;
      size -= this.earlyBytes + this.results;
      results += Math.max(this.results - most.bytes, 0); // that much has always fitted beside the blobs
      what = "names, errors and signals";
    }
    if (results >= MAX_RESULT_BYTES) {
      return `${MAX_RESULT_BYTES >> 20} MiB of results`;
    }
    return count > most.steps || size >= most.bytes ? `${most.steps} steps and ${most.bytes >> 20} MiB of ${what}` : undefined;
  }
}
