/** Uploads the output of attempts to the masters, before the attempts' reports are sent. */

import { setImmediate } from "node:timers";

import { Refused, TaskraftError } from "../core/errors.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { OutputBuffer, WINDOW_BYTES } from "../handler/output-buffer.js";
import { base64, CHUNK_BYTES, type Piece, PIECE_OVERHEAD_BYTES } from "../handler/output-queue.js";
import { Bell } from "./bell.js";
import type { Identity } from "./identity.js";
import { failed, released, type Report } from "./report.js";
import type { Table } from "./table.js";

/**
 * The target size of the output in one request. Even with one more chunk, and encoded in base64, a request stays below
 * 1 MiB.
 */
const MAX_REQUEST_BYTES = 512 << 10;
/** The total size of the output windows of all slots. */
const TOTAL_WINDOW_BYTES = 64 << 20;
/** How long a report waits for its attempt's output, unless the task requires complete output. */
const REPORT_WAIT_SECONDS = 10;
/** The delay after a failed request. */
const RETRY_DELAY_SECONDS = 0.25;

type Batch = [attempt: Attempt, pieces: Piece[]][];

/**
 * Uploads one class of output. If `complete` is true, it handles the tasks that require complete output, whose uploads
 * wait for the masters' disks. Otherwise it handles all other tasks. An attempt occupies its slot until its output is
 * sent, so the number of slots bounds the memory use.
 */
export class Uploader {
  readonly #closed = new AbortController();
  readonly #wake = new Bell();
  readonly #reports = new Map<Attempt, { report: Report; since: number }>();
  /** The message of the last logged rejection, which is not logged again. */
  #loggedRejection = "";

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly complete: boolean,
  ) {}

  /** Returns a buffer for the output of an attempt. */
  open(attempt: Attempt): OutputBuffer {
    const window = Math.max(CHUNK_BYTES, Math.min(WINDOW_BYTES, TOTAL_WINDOW_BYTES / this.table.slots));
    const output = new OutputBuffer(this.complete, window, () => this.#wake.ring());
    if (!this.table.runs(attempt)) {
      // The attempt has finished, so the writer is a leftover, such as a timer of the handler.
      output.discard();
    }
    return output;
  }

  /** Passes an attempt's report to the table once the attempt's output has been sent. */
  finish(attempt: Attempt, report: Report): void {
    if (!attempt.output) {
      return this.table.finish(attempt, report);
    }
    attempt.output.close();
    if (this.#closed.signal.aborted) {
      // The output of a handler that outlasts the worker's shutdown is not sent.
      return this.table.finish(attempt, this.complete ? released(attempt) : report);
    }
    this.#reports.set(attempt, { report, since: now() });
    this.#wake.ring();
  }

  /** Stops uploading, and discards all unsent output. */
  close(): void {
    this.#closed.abort();
    this.#wake.ring();
    this.#releaseReports(true);
    this.#writers().forEach(({ output }) => output!.discard());
  }

  async run(): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      if (!this.#writers().some(({ output }) => output!.urgent)) {
        await this.#wake.wait();
      }
      // Wait for one turn of the event loop, in which other handlers may finish and join the request.
      await new Promise((turned) => setImmediate(turned));
      const batch = this.#takeBatch();
      const failing = batch.length > 0 && !(await this.#send(batch));
      this.#releaseReports(failing);
      if (failing) {
        await pause(RETRY_DELAY_SECONDS, signal);
      }
    }
  }

  #writers(): Attempt[] {
    return this.table.running().filter(({ output }) => output?.complete === this.complete);
  }

  #takeBatch(): Batch {
    const batch: Batch = [];
    const writers = this.#writers().filter(({ output }) => output!.unsent);
    // Start at a random attempt, so that no attempt can fill every request.
    const first = Math.floor(Math.random() * writers.length);
    let room = MAX_REQUEST_BYTES;
    for (const attempt of [...writers.slice(first), ...writers.slice(0, first)]) {
      const pieces = room > 0 ? attempt.output!.take(room) : [];
      if (pieces.length > 0) {
        room -= pieces.reduce((sum, { data }) => sum + data.length + PIECE_OVERHEAD_BYTES, 0);
        batch.push([attempt, pieces]);
      }
    }
    return batch;
  }

  /** Sends a batch of output in one request. Returns true if the request has succeeded. */
  async #send(batch: Batch): Promise<boolean> {
    let answer: Json;
    try {
      const output = batch.flatMap(([attempt, pieces]) => pieces.map((piece) => toChunk(attempt, piece)));
      answer = await this.me.ask("output", { output }, { signal: this.#closed.signal });
    } catch (e) {
      this.#failed(batch, e);
      return false;
    }
    const limits = new Map(((answer.limits ?? []) as Json[]).map(({ fence, offset = 0 }) => [fence, Number(offset)]));
    for (const [{ output, assignment }, pieces] of batch) {
      const limit = limits.get(assignment.fence);
      if (limit === undefined) {
        // The attempt is no longer valid, so the masters will reject its report too.
        output!.discard();
      } else {
        output!.sent(pieces, limit, Number(answer.position?.term ?? 0));
      }
    }
    return true;
  }

  #failed(batch: Batch, error: unknown): void {
    if (error instanceof Refused) {
      const refusal = `the masters refused the output: ${error.message}`;
      if (refusal !== this.#loggedRejection) {
        this.me.log((this.#loggedRejection = refusal));
      }
      if (error.reason && [400, 413, 422].includes(error.status)) {
        batch.forEach(([{ output }]) => output!.discard(refusal)); // a retry cannot succeed
      }
    } else if (error instanceof TaskraftError) {
      this.me.silence(error);
    }
    batch.forEach(([{ output }, pieces]) => output!.putBack(pieces));
  }

  #releaseReports(failing: boolean): void {
    for (const [attempt, { report, since }] of this.#reports) {
      const { done, failure } = attempt.output!;
      if (done || (failing && attempt.stopReason) || (!this.complete && now() - since > REPORT_WAIT_SECONDS)) {
        attempt.output!.discard();
        this.#reports.delete(attempt);
        if (this.complete && report.to === "completions" && (failure || !done)) {
          if (failure) {
            this.me.events.failed(attempt, new Error(failure), false);
          }
          this.table.finish(attempt, failure ? failed(attempt, failure) : released(attempt));
        } else {
          this.table.finish(attempt, report);
        }
      }
    }
  }
}

function toChunk({ assignment: { task, fence }, number, output }: Attempt, piece: Piece): Json {
  const stream = piece.stderr ? "STDERR" : "STDOUT";
  return { task, fence, attempt: number, offset: String(piece.offset), stream, data: base64(piece), end: piece.last && !output!.truncated };
}
