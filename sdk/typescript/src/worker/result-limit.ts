/**
 * Finds out whether a large result fits the masters' limit, before the events of its attempt fire.
 *
 * Masters without blobs have no call that returns --max-result. So a result above the default is preceded by a request of its
 * size that has another, deliberate error: it changes nothing, and its rejection tells whether the size is an error too.
 */

import { Refused } from "../core/errors.js";
import { DEFAULT_SIZE } from "../core/sizes.js";
import { NO_BLOBS } from "../transport/blobs.js";
import type { Identity } from "./identity.js";

export class ResultLimit {
  #fits = DEFAULT_SIZE; // the largest size that is known to

  constructor(readonly me: Identity) {}

  /** Returns a promise of why the masters would reject a result in base64, or nothing if it is known to fit. */
  check(task: string, result: string): Promise<string | undefined> | undefined {
    const size = Buffer.byteLength(result, "base64");
    return size > this.#fits ? this.#ask(task, size) : undefined;
  }

  /** Without an answer nothing is known, and the real report decides. */
  async #ask(task: string, size: number): Promise<string | undefined> {
    const completion = { task, result: Buffer.alloc(size).toString("base64"), content_type: "x".repeat(1024) };
    const refused = await this.me.ask("report", { completions: [completion] }, {}).catch((e: unknown) => e);
    if (!(refused instanceof Refused)) {
      return undefined;
    }
    if (refused.reason === "BODY_TOO_LARGE" || refused.metadata.field === "result") {
      return `the masters refused the report: ${refused.message}; ${NO_BLOBS}`;
    }
    if (Object.keys(refused.fields).some((field) => field.endsWith("content_type"))) {
      this.#fits = Math.max(this.#fits, size);
    }
    return undefined;
  }
}
