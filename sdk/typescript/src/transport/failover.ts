/** Finding a master that answers. */

import { NotTrusted, Refused } from "../core/errors.js";
import { now, pause, type Signal } from "../core/pause.js";
import type { Local } from "./connection-pool.js";
import { BUSY, isBackendFailure, proxyError, TOO_LARGE, UNAVAILABLE } from "./proxy-responses.js";
import type { Answer, Lost } from "./wire.js";

const MAX_PAUSE = 1; // seconds between two rounds of all masters
const NOT_CARRIED_OUT = new Set(["NO_LEADER", "STOPPING", "OVERLOADED", "NOT_LEADER", "TOKEN_EXPIRED"]);
const BLOCKED_AFTER = 3; // seconds for which a proxy or another server must refuse a request before that is final

function retryAfter(answer: Answer): number {
  return Number(answer.headers["retry-after"]) || 0;
}

/** One call's search for a master that answers. */
export class Search {
  at: number;
  maybe = false; // a master may have carried the call out
  /** The failures so far are those of the version check, so the call itself has not been sent. */
  unsent = true;
  #forwarded = false; // as `maybe`, but a proxy that refuses a request is taken at its word
  #othersPass = false; // since the first failure, a master has answered another request
  readonly #why = new Map<number, Error>(); // by the place of the address
  readonly #round = new Set<number>(); // the masters that were tried since the last pause
  #pause = 0.05;
  #firstFailure = Infinity;

  constructor(
    readonly masters: Local,
    readonly patience: number,
    readonly signal: Signal | undefined,
    /** When the search is over. The first failure may bring it forward: patience counts from then. */
    public end: number,
    /** Gets `maybe` after each failure. */
    readonly outcome: { maybe: boolean },
    /** Whether it logs an outage. */
    readonly warns: boolean,
  ) {
    this.at = masters.liveness.preferred;
  }

  /** Goes on after a connection that could not be made, or broke. */
  async lost(error: Lost): Promise<void> {
    this.#forwarded ||= error.sent && !this.unsent;
    this.maybe ||= this.#forwarded && !this.unsent;
    if (error.stale) {
      this.masters.wires[this.at]!.close();
      return;
    }
    this.masters.liveness.lost(this.at);
    this.#why.set(this.at, error.cause instanceof NotTrusted ? error.cause : error);
    const whys = this.masters.liveness.after(this.at).map((i) => this.#why.get(i));
    if (this.masters.liveness.explored && whys.every((e) => e instanceof NotTrusted)) {
      throw whys.at(-1)!;
    }
    if (whys.every((e) => e && !(e instanceof Refused))) {
      this.masters.expired = undefined; // all masters are gone
    }
    await this.#next(0);
  }

  /** Goes on after a master's error that another try may change, or throws what it says. */
  async refused(answer: Answer): Promise<void> {
    const refusal = new Refused(answer.status, answer.json());
    const overloaded = refusal.reason === "OVERLOADED";
    this.masters.expired = refusal.reason === "TOKEN_EXPIRED" && this.masters.proof.settings.tokenFile ? refusal : undefined;
    if (!UNAVAILABLE.has(answer.status) && !overloaded && !this.masters.expired) {
      throw refusal;
    }
    this.#forwarded ||= !NOT_CARRIED_OUT.has(refusal.reason);
    this.maybe ||= this.#forwarded && !this.unsent;
    this.#why.set(this.at, refusal);
    if (!this.masters.expired) {
      this.masters.liveness.turnRoute(this.at);
    }
    await this.#next(overloaded ? retryAfter(answer) : 0);
  }

  /**
   * Goes on after an answer that is not a master's, which is an outage whatever its status. It throws if the request
   * itself is at fault: it is too large, asks for a WebSocket (`upgrades`), or is blocked (see #blocked). `probe`
   * sends another request to the masters.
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
    this.#why.set(this.at, error);
    masters.liveness.turnRoute(this.at); // the route may lead to a master that is down
    await this.#next(BUSY.has(status) ? retryAfter(answer) : 0);
    if (!this.#forwarded && !this.#othersPass) {
      await probe();
      this.#othersPass = masters.passedAt > this.#firstFailure;
    }
  }

  /**
   * Returns an error if other servers refuse this request at all addresses, and there is no outage. Either no master
   * has ever answered, so the addresses are wrong, or masters answer other requests, so a proxy has a rule against
   * this one.
   */
  #blocked(): Error | undefined {
    if (this.#forwarded || (this.masters.hasReachedMaster && !this.#othersPass)) {
      return undefined;
    }
    const errors = this.masters.liveness.after(this.at).map((i) => this.#why.get(i));
    return errors.every((e) => e instanceof Refused && !e.reason) ? errors[0] : undefined;
  }

  /** Turns to the next master, after a pause if all were tried. */
  async #next(after: number): Promise<void> {
    const { masters } = this;
    this.end = Math.min(this.end, now() + this.patience);
    const trouble = [...this.#why].map(([i, e]) => `${masters.wires[i]!.address.text}: ${e.message}`).join("; ");
    this.outcome.maybe = this.maybe;
    this.#firstFailure = Math.min(this.#firstFailure, now());
    const blocked = this.#blocked();
    if (blocked && now() - this.#firstFailure >= BLOCKED_AFTER) {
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
    this.#turnFrom(failed);
    if (allTried) {
      after = Math.max(after, this.#pause * (0.75 + Math.random() / 2));
      this.#pause = Math.min(2 * this.#pause, MAX_PAUSE);
    }
    const left = this.end - now();
    if (after > 0 && left > 0) {
      await pause(Math.min(after, left), this.signal);
      this.signal?.throwIfAborted();
      this.#turnFrom(failed); // a learned member may have answered its probe meanwhile
    }
    if (after >= left - 0.001) {
      throw blocked ?? masters.late(trouble, this.maybe);
    }
  }

  #turnFrom(failed: number): void {
    const { liveness } = this.masters;
    const usable = liveness.after(failed);
    this.at = usable.find((i) => !this.#round.has(i)) ?? usable[0]!;
    if (liveness.preferred === failed) {
      liveness.preferred = this.at; // other calls need not find out for themselves
    }
  }
}
