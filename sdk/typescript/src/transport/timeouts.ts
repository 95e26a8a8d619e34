/** How long a call may take. */

import { abortSignal, duration, requireOptionsOrNull, type Shape } from "../core/checks.js";
import { type Duration, toSeconds } from "../core/durations.js";
import { after, now, onAbort, type Signal } from "../core/pause.js";

/** Bounds one call. Neither a timeout nor a signal undoes a change that has reached the masters. */
export interface RequestOptions {
  /** Seconds, or text such as "500ms", after which NoMaster is thrown. Default: the client's timeout of 60 s. */
  timeout?: Duration | undefined;
  /** Aborts the call, which then throws the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** What a call may be told. Times are seconds. */
export interface CallOptions extends RequestOptions {
  /** How long the master may wait before it answers. */
  wait?: number;
  /** How long to look for a master after the first failure; then NoMaster is thrown. */
  patience?: number;
  answerTime?: number;
  contentType?: string;
  /** @internal Takes the place of `timeout` and `signal`, for a call that consists of several requests. */
  limit?: Limit;
  /** @internal Kept up to date: whether a master may have carried the call out. */
  outcome?: { maybe: boolean };
  /** @internal Whether to log that no master answers. Default: if the call is patient. */
  warns?: boolean;
  /** @internal The response to this change is a bare record, so its warnings are in the header Taskraft-Warning. */
  warnsInHeader?: boolean;
  /** @internal As in Exchange. */
  upgrades?: boolean;
  /** @internal As in Exchange. */
  streams?: boolean;
  /** @internal `answerTime` and the default timeout count from the last progress of a body. */
  transfers?: boolean;
}

/** @internal */
export const REQUEST: Shape<RequestOptions> = { timeout: duration, signal: abortSignal };

/** @internal Checks the options of a call, and returns those that bound it. null counts as not given. */
export function bounds(where: string, options: RequestOptions | undefined, shape: Shape<RequestOptions> = REQUEST): RequestOptions {
  if (options === undefined || options === null) {
    return {};
  }
  requireOptionsOrNull(where, options, shape);
  return { timeout: options.timeout ?? undefined, signal: options.signal ?? undefined };
}

/** @internal The deadline and the signal of one call. */
export class Limit {
  readonly seconds: number;
  readonly signal: Signal | undefined;
  /** On the clock of `now`. */
  end: number;
  readonly #stated: boolean;

  /** `patience` is the client's default. A patience of 0 means a single try, however long it takes. */
  constructor({ timeout, signal }: { timeout?: Duration | undefined; signal?: Signal | undefined }, patience: number) {
    signal?.throwIfAborted();
    this.#stated = timeout !== undefined;
    this.seconds = timeout === undefined ? patience || Infinity : toSeconds(timeout);
    this.signal = signal;
    this.end = now() + this.seconds;
  }

  /**
   * Notes when the queue in which the call waits last made progress. The default timeout counts from then: it is
   * meant for outages, and a long queue at a healthy cluster is none.
   */
  renew(progress: number): void {
    if (!this.#stated) {
      this.end = Math.max(this.end, progress + this.seconds);
    }
  }

  /** Calls `giveUp` when the time is over or the signal fires, and returns a function that undoes this. */
  watch(giveUp: () => void, progress: () => number): () => void {
    const look = (): void => {
      this.renew(progress());
      if (this.end - now() > 0.001) {
        disarm = after(this.end - now(), look);
      } else {
        giveUp();
      }
    };
    let disarm = after(this.end - now(), look);
    const ignore = onAbort(this.signal, giveUp);
    return () => {
      disarm();
      ignore();
    };
  }
}
