/** Many tasks that are accepted together, and their results as they come. */

import { reasonOf } from "../core/checks.js";
import { toSeconds } from "../core/durations.js";
import { CannotDecrypt, NotYet, Refused, TaskFailed } from "../core/errors.js";
import { after, onAbort } from "../core/pause.js";
import { waitingForTask } from "../core/tracking.js";
import type { Json } from "../core/values.js";
import type { Masters } from "../transport/masters.js";
import { bounds, type RequestOptions } from "../transport/timeouts.js";
import { Submitted, type Waiting } from "./submitted.js";

const WINDOW = 50_000; // tasks of a batch that are watched together

/** How one task of a batch has ended: with a value or with an error. */
export class Ended<Result> {
  constructor(
    /** In the batch, from 0. */
    readonly place: number,
    readonly id: number,
    readonly value: Result | undefined,
    readonly error?: Error,
  ) {}

  /** Returns the value, or throws the error. */
  get(): Result {
    if (this.error) {
      throw this.error;
    }
    return this.value as Result;
  }
}

/** A batch that the masters have accepted. `tasks` has its tasks in their order. */
export class Batch<Result> {
  readonly tasks: readonly Submitted<Result>[];
  readonly #masters: Masters;

  constructor(
    masters: Masters,
    readonly id: number,
    first: number,
    count: number,
  ) {
    this.#masters = masters;
    this.tasks = Array.from({ length: count }, (_, i) => new Submitted(masters, first + i));
  }

  /** Yields each task once, as they end. After a timeout it throws NotYet. */
  async *results(options?: Waiting): AsyncGenerator<Ended<Result>, void, void> {
    const { signal, release } = this.#bound("results()", options);
    const ended: Ended<Result>[] = [];
    let failure: { error: unknown } | undefined;
    let wake = (): void => undefined;
    let next = 0;
    const watch = (): void => {
      const place = next++;
      const task = this.tasks[place];
      void task?.result({ signal }).then(
        (value) => ended.push(new Ended(place, task.id, value)),
        (error) => (isOwn(error) ? ended.push(new Ended<Result>(place, task.id, undefined, error)) : (failure ??= { error })),
      ).then(() => wake());
    };
    try {
      this.tasks.slice(0, WINDOW).forEach(watch);
      for (let left = this.tasks.length; left > 0; ) {
        if (ended.length === 0 && !failure) {
          await new Promise<void>((resolve) => (wake = resolve));
        }
        for (const one of ended.splice(0)) {
          left--;
          watch();
          yield one;
        }
        if (failure && ended.length === 0) {
          throw failure.error;
        }
      }
    } finally {
      release();
    }
  }

  /** Waits until all tasks have ended, and returns how many ended how. After a timeout it throws NotYet. */
  async wait(options?: Waiting): Promise<Json> {
    const { signal, release } = this.#bound("wait()", options);
    try {
      for (let first = true; ; first = false) {
        const record = await waitingForTask(this.#masters.wait((wait) => `/v1/batches/${this.id}:wait?timeout=${wait}`, Infinity, signal, first));
        if (record.state === "BATCH_FINISHED") {
          return record;
        }
      }
    } finally {
      release();
    }
  }

  /** Cancels what has not ended, and returns how many tasks that were. */
  async cancel(reason = "", options?: RequestOptions): Promise<number> {
    const body = { reason: reasonOf("cancel", reason) };
    const answer = await this.#masters.change("POST", `/v1/batches/${this.id}:cancel`, body, bounds("cancel()", options));
    return Number(answer.count ?? 0);
  }

  /** Returns one signal for the caller's signal, the timeout, and `release`. */
  #bound(where: string, options: Waiting | undefined): { signal: AbortSignal; release(): void } {
    const { timeout = Infinity, signal } = bounds(where, options);
    signal?.throwIfAborted();
    const over = new AbortController();
    const seconds = toSeconds(timeout);
    const undo = [
      after(seconds, () => over.abort(new NotYet(`batch ${this.id} has not ended within ${seconds} s`))),
      onAbort(signal, () => over.abort(signal!.reason)),
      () => over.abort(),
    ];
    return { signal: over.signal, release: () => undo.forEach((one) => one()) };
  }
}

/** Reports whether an error concerns one task. Refused: its record is gone. The others: its result cannot be read. */
function isOwn(error: unknown): error is Error {
  const gone = error instanceof Refused && error.reason !== "" && error.status !== 401;
  return gone || [TaskFailed, CannotDecrypt, TypeError, SyntaxError].some((type) => error instanceof type);
}
