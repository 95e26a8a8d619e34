/** Sending the output of attempts, ahead of their reports. */

import { setImmediate } from "node:timers";

import { Refused, TaskraftError } from "../core/errors.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { OutputBuffer, WINDOW } from "../handler/output-buffer.js";
import { base64, CHUNK, OVERHEAD, type Piece } from "../handler/output-queue.js";
import { Bell } from "./bell.js";
import type { Identity } from "./identity.js";
import { failed, released, type Report } from "./report.js";
import type { Table } from "./table.js";

const REQUEST = 512 << 10; // bytes of output; with one more chunk and in base64, a request stays below 1 MiB
const ALL_WINDOWS = 64 << 20; // bytes, of all slots together
const PATIENCE = 10; // seconds for which a report waits for output that need not be complete
const PAUSE = 0.25; // seconds after a request that has failed

type Batch = [attempt: Attempt, pieces: Piece[]][];

/**
 * Sends either complete output, which waits for the masters' disks, or all other output. An attempt keeps its slot
 * until its output is sent, so the slots bound the memory.
 */
export class Uploader {
  readonly #closed = new AbortController();
  readonly #wake = new Bell();
  readonly #reports = new Map<Attempt, { report: Report; since: number }>();
  #refusal = ""; // that was logged

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly complete: boolean,
  ) {}

  /** Returns a buffer for the output of an attempt. */
  open(attempt: Attempt): OutputBuffer {
    const window = Math.max(CHUNK, Math.min(WINDOW, ALL_WINDOWS / this.table.slots));
    const output = new OutputBuffer(this.complete, window, () => this.#wake.ring());
    if (!this.table.runs(attempt)) {
      output.discard(); // a timer that the handler has left behind
    }
    return output;
  }

  /** Gives the table a report once the attempt's output is sent. */
  finish(attempt: Attempt, report: Report): void {
    if (!attempt.output) {
      return this.table.finish(attempt, report);
    }
    attempt.output.close();
    if (this.#closed.signal.aborted) {
      return this.table.finish(attempt, this.complete ? released(attempt) : report); // a lingering handler's output is not sent
    }
    this.#reports.set(attempt, { report, since: now() });
    this.#wake.ring();
  }

  /** Gives up all output that is not sent. */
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
      await new Promise((turned) => setImmediate(turned)); // other handlers may end in the same turn
      const batch = this.#next();
      const failing = batch.length > 0 && !(await this.#send(batch));
      this.#releaseReports(failing);
      if (failing) {
        await pause(PAUSE, signal);
      }
    }
  }

  #writers(): Attempt[] {
    return this.table.running().filter(({ output }) => output?.complete === this.complete);
  }

  #next(): Batch {
    const batch: Batch = [];
    const writers = this.#writers().filter(({ output }) => output!.unsent);
    const first = Math.floor(Math.random() * writers.length); // no attempt can fill every request
    let room = REQUEST;
    for (const attempt of [...writers.slice(first), ...writers.slice(0, first)]) {
      const pieces = room > 0 ? attempt.output!.take(room) : [];
      if (pieces.length > 0) {
        room -= pieces.reduce((sum, { data }) => sum + data.length + OVERHEAD, 0);
        batch.push([attempt, pieces]);
      }
    }
    return batch;
  }

  /** Makes one request, and reports whether it has succeeded. */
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
        output!.discard(); // the task has moved on, so the masters will reject the report too
      } else {
        output!.sent(pieces, limit, Number(answer.position?.term ?? 0));
      }
    }
    return true;
  }

  #failed(batch: Batch, error: unknown): void {
    if (error instanceof Refused) {
      const refusal = `the masters refused the output: ${error.message}`;
      if (refusal !== this.#refusal) {
        this.me.log((this.#refusal = refusal));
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
      if (done || (failing && attempt.stopReason) || (!this.complete && now() - since > PATIENCE)) {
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
