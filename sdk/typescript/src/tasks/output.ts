/** Reads the stored output of tasks. */

import { boolean, integer } from "../core/checks.js";
import { OutputIncomplete } from "../core/errors.js";
import type { Json } from "../core/values.js";
import { checked, query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

/** A chunk of the output that an attempt has written. */
export interface Output {
  /** The number of the attempt that has written the chunk. */
  attempt: number;
  /** The stream to which the chunk was written. */
  stream: "stdout" | "stderr";
  /** The bytes of the chunk. */
  data: Uint8Array;
  /** The chunk decoded as UTF-8. A character that is split between two chunks appears in the second chunk. */
  text: string;
  /** The number of bytes directly before this chunk that are no longer stored. */
  dropped: number;
}

/** Selects the output to read. `timeout` bounds the request for each page, and `signal` aborts the iteration. */
export interface OutputOptions extends RequestOptions {
  /** The number of the attempt whose output is read. Default: all attempts, oldest first. */
  attempt?: number | undefined;
  /**
   * If true, the iteration throws `OutputIncomplete` at its end, unless the selected attempts have finished and no byte
   * was missing. Default: false.
   */
  complete?: boolean | undefined;
}

/** A line of output that `tasks.searchOutput` has found. */
export interface OutputLine {
  /** The id of the task that has written the line. */
  task: number;
  attempt: number;
  stream: "stdout" | "stderr";
  /** The line without its line break. A long line is truncated around the match. */
  text: string;
}

/** @internal */
export function toLine({ task, attempt = 0, stream, text = "" }: Json): OutputLine {
  return { task: Number(task), attempt, stream: stream === "STDERR" ? "stderr" : "stdout", text };
}

/** @internal A cursor in a task's output. `pass` decodes the next chunk, and advances the cursor past it. */
export class OutputCursor {
  fence = "0";
  offset = 0;
  readonly #decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };

  pass(chunk: Json): Output {
    const data = Buffer.from(chunk.data ?? "", "base64");
    const offset = Number(chunk.offset ?? 0);
    const dropped = Math.max(offset - (chunk.fence === this.fence ? this.offset : 0), 0);
    const stream = chunk.stream === "STDERR" ? "stderr" : "stdout";
    if (dropped > 0 || chunk.fence !== this.fence) {
      // Reset the decoders, because the remaining bytes of a split character will not arrive.
      Object.values(this.#decoders).forEach((decoder) => decoder.decode());
    }
    this.fence = chunk.fence;
    this.offset = offset + data.length;
    return { attempt: chunk.attempt ?? 0, stream, data, text: this.#decoders[stream].decode(data, { stream: true }), dropped };
  }
}

/** @internal Yields the output that a task has written so far. */
export async function* readOutput(masters: Masters, id: number, options: OutputOptions): AsyncGenerator<Output, void, void> {
  const request = checked("output()", options, { attempt: integer, complete: boolean });
  const cursor = new OutputCursor();
  // The number of bytes received for each attempt, by fence.
  const received = new Map<string, number>();
  let page: Json = {};
  do {
    const parameters = query({ attempt: options.attempt, page_token: page.next_page_token });
    page = await masters.get(`/v1/tasks/${id}/output?${parameters}`, request);
    for (const chunk of page.output ?? []) {
      const piece = cursor.pass(chunk);
      received.set(chunk.fence, (received.get(chunk.fence) ?? 0) + piece.data.length);
      if (piece.data.length + piece.dropped > 0) {
        yield piece;
      }
    }
  } while (page.next_page_token);
  for (const { fence, attempt = 0, size = 0, complete } of (options.complete && page.attempts) || []) {
    const got = received.get(fence) ?? 0;
    const missing = Number(size) - got;
    if (missing > 0 || !complete) {
      const part = missing > 0 ? `${missing} of ${size} bytes are` : `anything after the first ${got} bytes is`;
      throw new OutputIncomplete(`the output of task ${id}, attempt ${attempt}: ${part} missing`);
    }
  }
}
