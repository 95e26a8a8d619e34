/** The requests that a run of a handler has received, and has not replied to yet. */

import type { Json } from "../core/values.js";
import { REJECTED } from "./replay-errors.js";
import type { Durable } from "./wait.js";

/** What the handler does for one request. */
interface Work {
  /** Whether it has asked for a step or a child task. */
  hasEffect: boolean;
  readonly unfinished: Set<Durable<unknown>>;
}

/**
 * @internal Tracks these requests, and the steps and waits that the handler makes for them.
 *
 * A handler gets one result at a time, and runs until it needs the next. So a step or a wait is made for the same request
 * as the one whose result has come last.
 */
export class RequestsInHand {
  /** Only a run's first reply is compared with the recorded outcome. */
  readonly unreplied = new Map<Json, Work>();
  /** Those with a binding rejection, which this run has to repeat. */
  readonly owed = new Set<Json>();
  /** The request that the running branch has received last. */
  serving: Json | undefined;

  /** Notes that the running branch gets a request. */
  receive(request: Json): void {
    this.unreplied.set(request, { hasEffect: false, unfinished: new Set() });
    this.serving = request;
    if (request.outcome_binding && request.outcome === REJECTED) {
      this.owed.add(request);
    }
  }

  /** Notes that the handler has replied to a request. */
  remove(request: Json): void {
    this.unreplied.delete(request);
    this.owed.delete(request);
  }

  /** Makes the rejection of the running branch's request no longer binding. */
  release(): void {
    if (this.serving && this.owed.has(this.serving)) {
      this.owed.delete(this.serving);
      this.serving.outcome_binding = false;
    }
  }

  /** Notes a step or a wait of the running branch, and returns the function to call when the handler gets its result. */
  begin(promise: Durable<unknown>, hasEffect: boolean): () => void {
    const request = this.serving;
    const work = request && this.unreplied.get(request);
    if (work) {
      work.hasEffect ||= hasEffect;
      work.unfinished.add(promise);
    }
    return () => {
      work?.unfinished.delete(promise);
      this.serving = request;
    };
  }

  /** Returns a request whose sender waits, and for which another branch has begun effects and is still working. */
  cutOff(): Json | undefined {
    for (const [request, { hasEffect, unfinished }] of this.unreplied) {
      const isAwaited = request.request_id && !request.answered;
      if (isAwaited && hasEffect && [...unfinished].some((promise) => promise.awaited && !promise.block?.closed)) {
        return request;
      }
    }
    return undefined;
  }
}
