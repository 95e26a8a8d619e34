/** This module measures the size of a history, and checks the size against the limits. */

import { decodedSize } from "../core/size-limits.js";
import type { Json } from "../core/values.js";

export const LIMITS = { steps: 20_000, bytes: 2 << 20 };
/** The limit on the results of all steps together. */
export const MAX_RESULT_BYTES = 64 << 20;
/** The size of the longest reference to a blob. */
const BLOB_REFERENCE_BYTES = 73;

/** The total size of the steps in a history. */
export class HistorySize {
  /** The bytes that are stored in the history itself, and not in blobs. */
  inline = 0;
  /** The bytes of results that are stored in blobs, excluding the results of child tasks. */
  blobs = 0;
  /** The bytes in `inline` that are results of step functions. */
  results = 0;
  /** The number of signals that arrived before the handler waited for them. */
  earlySignals = 0;
  /** The bytes in `inline` that belong to signals that arrived before the handler waited for them. */
  earlyBytes = 0;

  copy(): HistorySize {
    return Object.assign(new HistorySize(), this);
  }

  /** Adds the size of a step. The step either comes from an assignment, or is new and has no `kind` yet. */
  add(step: Json): void {
    const { name = "", result, result_blob, content_type = "", error = "", omitted, since } = step;
    const kind = step.kind ?? (error ? "STEP_FAILURE" : "STEP_RUN");
    const resultSize = result_blob === undefined ? decodedSize(result) : BLOB_REFERENCE_BYTES;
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

  /**
   * Returns a description of the limit that a history with `count` steps has reached, or undefined if it may still
   * grow.
   */
  exceeded(count: number): string | undefined {
    const steps = count - this.earlySignals;
    const size = this.inline - this.earlyBytes - this.results;
    // For compatibility, the first `LIMITS.bytes` of inline results do not count.
    const results = this.blobs + Math.max(this.results - LIMITS.bytes, 0);
    if (results >= MAX_RESULT_BYTES) {
      return `${MAX_RESULT_BYTES >> 20} MiB of results`;
    }
    return steps > LIMITS.steps || size >= LIMITS.bytes ? `${LIMITS.steps} steps and ${LIMITS.bytes >> 20} MiB of names, errors and signals` : undefined;
  }
}
