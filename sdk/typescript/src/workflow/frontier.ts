/**
 * This module detects whether an earlier run has continued past the handler's current point.
 *
 * Earlier SDK releases continued at points where this release fails the attempt or compensates. Tasks with such
 * histories must still be able to finish.
 */

import type { Json } from "../core/values.js";
import { isSagaWait, isSignal, keyOf } from "./history.js";
import type { Session } from "./session.js";
import type { Signals } from "./signals.js";

/**
 * @internal A snapshot of the part of the history that lay ahead of the handler when the snapshot was taken: the steps,
 * waits and replies that this run had not reached by then.
 */
export class Frontier {
  readonly #session: Session;
  readonly #signals: Signals;
  readonly #entries: Json[];
  readonly #answeredRequests: Json[];

  constructor(session: Session, signals: Signals) {
    const { history, requests } = session;
    const wasAwaited = (step: Json): boolean => (isSignal(step) ? Boolean(step.since || step.answered) : history.expects(step));
    this.#session = session;
    this.#signals = signals;
    this.#entries = [...history.steps, ...history.open.values()].filter((step) => wasAwaited(step) && !isSagaWait(step) && !this.#isReached(step));
    this.#answeredRequests = [...requests.unreplied.keys()].filter((request) => request.answered);
  }

  /** Whether the run had already reached the whole history when the snapshot was taken. */
  get isEmpty(): boolean {
    return this.#entries.length + this.#answeredRequests.length === 0;
  }

  /**
   * Whether an earlier run is known to have continued past the point where the snapshot was taken. The proof is that
   * the handler has since reached one of the snapshot's entries. An unreached entry proves nothing, because changed
   * code may no longer have that step.
   */
  get isCrossed(): boolean {
    const { requests, compensations } = this.#session;
    const isContinuation = (step: Json): boolean => this.#isReached(step) && !(step.kind === "STEP_RUN" && compensations.has(step.name));
    return this.#entries.some(isContinuation) || this.#answeredRequests.some((request) => !requests.unreplied.has(request));
  }

  #isReached(step: Json): boolean {
    if (isSignal(step)) {
      return (step.index ?? 0) < (this.#signals.asked.get(step.name) ?? 0);
    }
    return this.#session.history.asked.has(keyOf(step));
  }
}
