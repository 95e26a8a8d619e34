/** Defines the options that limit how long a call may take, and tracks a call's deadline. */

import { abortSignal, duration, requireOptionsOrNull, type Shape } from "../core/checks.js";
import { type Duration, toSeconds } from "../core/durations.js";
import { after, now, onAbort, type Signal } from "../core/pause.js";

/** The options that limit one call. Neither a timeout nor an abort undoes a change that has reached the masters. */
export interface RequestOptions {
  /**
   * The time after which the call throws `NoMaster`, as seconds or as text such as "500ms". Default: the client's
   * timeout, which is 60 seconds by default.
   */
  timeout?: Duration | undefined;
  /** Aborts the call, which then throws the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** The low-level options of one call to the masters. All times are in seconds. */
export interface CallOptions extends RequestOptions {
  /** How long the master may wait before it responds, as in a long poll. */
  wait?: number;
  /** How long to search for a master after the first failure, before `NoMaster` is thrown. */
  patience?: number;
  answerTime?: number;
  contentType?: string;
  /** @internal Replaces `timeout` and `signal`, so that the several requests of one call share a deadline. */
  limit?: Limit;
  /** @internal An object in which the call records whether a master may have executed it. */
  outcome?: { maybe: boolean };
  /** @internal Whether to log that no master responds. Default: true if `patience` is at least 10 seconds. */
  warns?: boolean;
  /**
   * @internal Set if the response to a change is a bare record, so that its warnings are in the header
   * Taskraft-Warning.
   */
  warnsInHeader?: boolean;
  /** @internal Whether the request asks for an upgrade to a WebSocket. See `Exchange`. */
  upgrades?: boolean;
  /** @internal Whether the response's body is returned as a stream. See `Exchange`. */
  streams?: boolean;
  /**
   * @internal Set for a blob transfer, which may take long. `answerTime` and the default timeout then restart whenever
   * data is transferred.
   */
  transfers?: boolean;
}

/** @internal */
export const REQUEST: Shape<RequestOptions> = { timeout: duration, signal: abortSignal };

/**
 * @internal Validates the options of a call, and returns only its `timeout` and `signal`. A null option counts as not
 * set.
 */
export function bounds(where: string, options: RequestOptions | undefined, shape: Shape<RequestOptions> = REQUEST): RequestOptions {
  if (options === undefined || options === null) {
    return {};
  }
  requireOptionsOrNull(where, options, shape);
  return { timeout: options.timeout ?? undefined, signal: options.signal ?? undefined };
}

/** @internal The deadline and the abort signal of one call. */
export class Limit {
  readonly seconds: number;
  readonly signal: Signal | undefined;
  /** The deadline, on the clock of `now`. */
  end: number;
  readonly #hasExplicitTimeout: boolean;

  /**
   * Starts the timeout. `patience` is the client's default timeout in seconds, where 0 means a single try without a
   * time limit.
   */
  constructor({ timeout, signal }: { timeout?: Duration | undefined; signal?: Signal | undefined }, patience: number) {
    signal?.throwIfAborted();
    this.#hasExplicitTimeout = timeout !== undefined;
    this.seconds = timeout === undefined ? patience || Infinity : toSeconds(timeout);
    this.signal = signal;
    this.end = now() + this.seconds;
  }

  /**
   * Extends a default timeout, so that it counts from `progress`: the time at which the call's queue last advanced. The
   * default timeout is meant for outages, and a long queue at a healthy cluster is not an outage. An explicit timeout
   * is not extended.
   */
  renew(progress: number): void {
    if (!this.#hasExplicitTimeout) {
      this.end = Math.max(this.end, progress + this.seconds);
    }
  }

  /** Calls `giveUp` when the deadline passes or the signal fires. Returns a function that stops watching. */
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
