/**
 * Recognising a history in which an earlier run has continued from the present point.
 *
 * Earlier SDKs continued from points at which this SDK stops or compensates. Their histories must still finish.
 */

import type { Json } from "../core/values.js";
import { isSagaWait, isSignal, keyOf } from "./history.js";
import type { Session } from "./session.js";
import type { Signals } from "./signals.js";

/** @internal The recorded steps, waits and replies that a run had not reached at one moment. */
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

  /** Whether the history had nothing more for the run. */
  get isEmpty(): boolean {
    return this.#entries.length + this.#answeredRequests.length === 0;
  }

  /** Whether the handler has since asked for one of these entries. A step that the code no longer has is never asked for. */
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
