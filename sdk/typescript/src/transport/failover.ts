/** Retries a call at one master after another, until a master responds. */

import { NotTrusted, Refused } from "../core/errors.js";
import { now, pause, type Signal } from "../core/pause.js";
import type { Local } from "./connection-pool.js";
import { BUSY, isBackendFailure, proxyError, TOO_LARGE, UNAVAILABLE } from "./proxy-responses.js";
import type { Answer, Lost } from "./wire.js";

/** The maximum backoff between two rounds through all masters. */
const MAX_BACKOFF_SECONDS = 1;
const NOT_CARRIED_OUT = new Set(["NO_LEADER", "STOPPING", "OVERLOADED", "NOT_LEADER", "TOKEN_EXPIRED"]);
/** How long a proxy or another server must keep rejecting a request before the rejection is final. */
const BLOCKED_AFTER_SECONDS = 3;

function retryAfter(answer: Answer): number {
  return Number(answer.headers["retry-after"]) || 0;
}

/** The failover state of one call, which searches for a master that responds. */
export class Search {
  at: number;
  /** True if a master may have executed the call. */
  maybe = false;
  /** True while all failures have come from the version check, so that the call itself has not been sent. */
  unsent = true;
  /**
   * True if the call may have reached a master. A proxy's report that it has rejected the request does not set this
   * flag, although such a report can set `maybe`.
   */
  #forwarded = false;
  /** True if a master has responded to another request since this call's first failure. */
  #otherRequestsSucceed = false;
  /** The latest error of each address, by the address's index. */
  readonly #errors = new Map<number, Error>();
  /** The indexes of the masters that were tried since the last backoff. */
  readonly #round = new Set<number>();
  #backoff = 0.05;
  #firstFailure = Infinity;

  constructor(
    readonly masters: Local,
    readonly patience: number,
    readonly signal: Signal | undefined,
    /**
     * The deadline of the search. The first failure may bring it forward, because `patience` counts from that failure.
     */
    public end: number,
    /** The caller's object, to which the search copies `maybe` after each failure. */
    readonly outcome: { maybe: boolean },
    /** Whether the search logs an outage. */
    readonly warns: boolean,
  ) {
    this.at = masters.liveness.preferred;
  }

  /**
   * Handles a connection that has failed or could not be opened, and moves on to the next try. Throws if the search is
   * over.
   */
  async lost(error: Lost): Promise<void> {
    this.#forwarded ||= error.sent && !this.unsent;
    this.maybe ||= this.#forwarded && !this.unsent;
    if (error.stale) {
      this.masters.wires[this.at]!.close();
      return;
    }
    this.masters.liveness.lost(this.at);
    this.#errors.set(this.at, error.cause instanceof NotTrusted ? error.cause : error);
    const whys = this.masters.liveness.after(this.at).map((i) => this.#errors.get(i));
    if (this.masters.liveness.explored && whys.every((e) => e instanceof NotTrusted)) {
      throw whys.at(-1)!;
    }
    if (whys.every((e) => e && !(e instanceof Refused))) {
      // All masters are unreachable, so an expired token is no longer the error to report.
      this.masters.expired = undefined;
    }
    await this.#next(0);
  }

  /**
   * Handles a master's error response. Moves on to the next try if the error is temporary, and otherwise throws the
   * error.
   */
  async refused(answer: Answer): Promise<void> {
    const refusal = new Refused(answer.status, answer.json());
    const overloaded = refusal.reason === "OVERLOADED";
    this.masters.expired = refusal.reason === "TOKEN_EXPIRED" && this.masters.proof.settings.tokenFile ? refusal : undefined;
    if (!UNAVAILABLE.has(answer.status) && !overloaded && !this.masters.expired) {
      throw refusal;
    }
    this.#forwarded ||= !NOT_CARRIED_OUT.has(refusal.reason);
    this.maybe ||= this.#forwarded && !this.unsent;
    this.#errors.set(this.at, refusal);
    if (!this.masters.expired) {
      this.masters.liveness.turnRoute(this.at);
    }
    await this.#next(overloaded ? retryAfter(answer) : 0);
  }

  /**
   * Handles a response that is not from a master, and moves on to the next try. Such a response counts as an outage,
   * whatever its status.
   *
   * It throws if the request itself is the cause: the request is too large, asks for a WebSocket (`upgrades`), or is
   * blocked (see `#blocked`). `probe` sends a different request, to find out whether the masters are reachable.
   */
  async intercepted(answer: Answer, upgrades: boolean, probe: () => Promise<unknown>): Promise<void> {
    const { masters } = this;
    const { status } = answer;
    const error = proxyError(answer, masters.wires[this.at]!.address.text);
    if (TOO_LARGE.has(status) || (upgrades && !UNAVAILABLE.has(status) && !BUSY.has(status))) {
      throw error;
    }
    masters.expired = undefined;
    this.#forwarded ||= isBackendFailure(status) || (masters.hasReachedMaster && status < 300);
    this.maybe ||= (this.#forwarded || masters.hasReachedMaster) && !this.unsent;
    this.#errors.set(this.at, error);
    masters.liveness.turnRoute(this.at); // the route may lead to a master that is down
    await this.#next(BUSY.has(status) ? retryAfter(answer) : 0);
    if (!this.#forwarded && !this.#otherRequestsSucceed) {
      await probe();
      this.#otherRequestsSucceed = masters.passedAt > this.#firstFailure;
    }
  }

  /**
   * Returns an error if a server other than a master rejects the request at every address, and an outage is not the
   * cause. There are two such cases. If no master has ever responded, the addresses are wrong. If masters respond to
   * other requests, a proxy has a rule against this request.
   */
  #blocked(): Error | undefined {
    if (this.#forwarded || (this.masters.hasReachedMaster && !this.#otherRequestsSucceed)) {
      return undefined;
    }
    const errors = this.masters.liveness.after(this.at).map((i) => this.#errors.get(i));
    return errors.every((e) => e instanceof Refused && !e.reason) ? errors[0] : undefined;
  }

  /**
   * Selects the next master, and backs off if all masters have been tried. It waits at least `after` seconds. Throws if
   * the deadline passes or the request is blocked.
   */
  async #next(after: number): Promise<void> {
    const { masters } = this;
    this.end = Math.min(this.end, now() + this.patience);
    const trouble = [...this.#errors].map(([i, e]) => `${masters.wires[i]!.address.text}: ${e.message}`).join("; ");
    this.outcome.maybe = this.maybe;
    this.#firstFailure = Math.min(this.#firstFailure, now());
    const blocked = this.#blocked();
    if (blocked && now() - this.#firstFailure >= BLOCKED_AFTER_SECONDS) {
      throw blocked;
    }
    const failed = this.at;
    this.#round.add(failed);
    masters.liveness.explore();
    const allTried = masters.liveness.after(failed).every((i) => this.#round.has(i));
    masters.failed(trouble, this.warns && allTried && !blocked);
    if (allTried) {
      this.#round.clear();
    }
    this.#selectMasterAfter(failed);
    if (allTried) {
      after = Math.max(after, this.#backoff * (0.75 + Math.random() / 2));
      this.#backoff = Math.min(2 * this.#backoff, MAX_BACKOFF_SECONDS);
    }
    const left = this.end - now();
    if (after > 0 && left > 0) {
      await pause(Math.min(after, left), this.signal);
      this.signal?.throwIfAborted();
      // Select again, because another member of the cluster may have proved reachable during the backoff.
      this.#selectMasterAfter(failed);
    }
    if (after >= left - 0.001) {
      throw blocked ?? masters.late(trouble, this.maybe);
    }
  }

  #selectMasterAfter(failed: number): void {
    const { liveness } = this.masters;
    const usable = liveness.after(failed);
    this.at = usable.find((i) => !this.#round.has(i)) ?? usable[0]!;
    if (liveness.preferred === failed) {
      liveness.preferred = this.at; // so that other calls skip the failed master too
    }
  }
}
