/** Reading the stored output of tasks. */

import { boolean, integer } from "../core/checks.js";
import { OutputIncomplete } from "../core/errors.js";
import type { Json } from "../core/values.js";
import { checked, query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

/** A piece of an attempt's output. */
export interface Output {
  attempt: number;
  stream: "stdout" | "stderr";
  data: Uint8Array;
  /** `data` as UTF-8. A character that is split between two pieces is in the second. */
  text: string;
  /** How many bytes before this piece are no longer kept. */
  dropped: number;
}

/** Which output to read. `timeout` bounds the request for each page, and `signal` the whole iteration. */
export interface OutputOptions extends RequestOptions {
  /** The number of one attempt. Default: all attempts, oldest first. */
  attempt?: number | undefined;
  /** true: throw OutputIncomplete at the end, unless these attempts have finished and no byte was missing. */
  complete?: boolean | undefined;
}

/** A line that a search has found. */
export interface OutputLine {
  task: number;
  attempt: number;
  stream: "stdout" | "stderr";
  /** Without its line break. A long line is cut around the match. */
  text: string;
}

/** @internal */
export function toLine({ task, attempt = 0, stream, text = "" }: Json): OutputLine {
  return { task: Number(task), attempt, stream: stream === "STDERR" ? "stderr" : "stdout", text };
}

/** @internal How far the output has been read. */
export class Place {
  fence = "0";
  offset = 0;
  readonly #decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };

  pass(chunk: Json): Output {
    const data = Buffer.from(chunk.data ?? "", "base64");
    const offset = Number(chunk.offset ?? 0);
    const dropped = Math.max(offset - (chunk.fence === this.fence ? this.offset : 0), 0);
    const stream = chunk.stream === "STDERR" ? "stderr" : "stdout";
    if (dropped > 0 || chunk.fence !== this.fence) {
      Object.values(this.#decoders).forEach((decoder) => decoder.decode()); // the rest of a split character will not come
    }
    this.fence = chunk.fence;
    this.offset = offset + data.length;
    return { attempt: chunk.attempt ?? 0, stream, data, text: this.#decoders[stream].decode(data, { stream: true }), dropped };
  }
}

/** @internal Yields the output that a task has written so far. */
export async function* readOutput(masters: Masters, id: number, options: OutputOptions): AsyncGenerator<Output, void, void> {
  const request = checked("output()", options, { attempt: integer, complete: boolean });
  const place = new Place();
  const received = new Map<string, number>(); // bytes, by fence
  let page: Json = {};
  do {
    const parameters = query({ attempt: options.attempt, page_token: page.next_page_token });
    page = await masters.get(`/v1/tasks/${id}/output?${parameters}`, request);
    for (const chunk of page.output ?? []) {
      const piece = place.pass(chunk);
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
