/** The size of a history, and its limits. */

import { decodedSize } from "../core/size-limits.js";
import type { Json } from "../core/values.js";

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

  /** Returns the limit that keeps a history of `count` steps from growing, if there is one. */
  exceeded(count: number): string | undefined {
    const steps = count - this.earlySignals;
    const size = this.inline - this.earlyBytes - this.results;
    const results = this.blobs + Math.max(this.results - LIMITS.bytes, 0); // that much has always fitted beside the blobs
    if (results >= MAX_RESULT_BYTES) {
      return `${MAX_RESULT_BYTES >> 20} MiB of results`;
    }
    return steps > LIMITS.steps || size >= LIMITS.bytes ? `${LIMITS.steps} steps and ${LIMITS.bytes >> 20} MiB of names, errors and signals` : undefined;
  }
}
