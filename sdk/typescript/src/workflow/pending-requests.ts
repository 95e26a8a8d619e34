/**
 * This module tracks pending requests: the requests that a run of a handler has received, and has not replied to yet.
 *
 * If an earlier run has rejected a request, a replay usually has to reject it too. Such a rejection is called binding.
 * The replay owes the rejection from the moment it receives the request, until it has rejected the request again.
 */

import type { Json } from "../core/values.js";
import { REJECTED } from "./replay-errors.js";
import type { Durable } from "./wait.js";

/** The steps and waits that the handler has started for one request. */
interface Work {
  /** Whether the handler has requested a step or a child task for the request. */
  hasEffect: boolean;
  readonly unfinished: Set<Durable<unknown>>;
}

/**
 * @internal Tracks the pending requests, and the steps and waits that the handler starts for each of them.
 *
 * A handler receives one result at a time, and runs until it needs the next result. A new step or wait therefore
 * belongs to the same request as the operation whose result was delivered last.
 */
export class PendingRequests {
  /** The requests without a reply in this run. Only a run's first reply is compared with the recorded outcome. */
  readonly unreplied = new Map<Json, Work>();
  /** The pending requests that an earlier run has rejected, and that this run has to reject again. */
  readonly owed = new Set<Json>();
  /** The request that the running branch has received last. */
  current: Json | undefined;

  /** Records that the running branch receives a request. */
  receive(request: Json): void {
    this.unreplied.set(request, { hasEffect: false, unfinished: new Set() });
    this.current = request;
    if (request.outcome_binding && request.outcome === REJECTED) {
      this.owed.add(request);
    }
  }

  /** Records that the handler has replied to a request. */
  remove(request: Json): void {
    this.unreplied.delete(request);
    this.owed.delete(request);
  }

  /** Lets this run accept the running branch's request, although an earlier run has rejected it. */
  waiveRejection(): void {
    if (this.current && this.owed.has(this.current)) {
      this.owed.delete(this.current);
      this.current.outcome_binding = false;
    }
  }

  /**
   * Assigns a new step or wait to the running branch's request. The caller must call the returned function when the
   * handler gets the operation's result.
   */
  begin(promise: Durable<unknown>, hasEffect: boolean): () => void {
    const request = this.current;
    const work = request && this.unreplied.get(request);
    if (work) {
      work.hasEffect ||= hasEffect;
      work.unfinished.add(promise);
    }
    return () => {
      work?.unfinished.delete(promise);
      this.current = request;
    };
  }

  /**
   * Returns a request that the handler is still working on, so that a restart would interrupt the work. Returns
   * undefined if there is none. A request qualifies if all of these hold: its sender waits for an answer, the handler
   * has started a step or a child task for it, and one of its steps or waits is unfinished.
   */
  findInProgress(): Json | undefined {
    for (const [request, { hasEffect, unfinished }] of this.unreplied) {
      const isAwaited = request.request_id && !request.answered;
      if (isAwaited && hasEffect && [...unfinished].some((promise) => promise.awaited && !promise.block?.closed)) {
        return request;
      }
    }
    return undefined;
  }
}
