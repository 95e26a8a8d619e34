/** Finding a master that answers. */

import { NotTrusted, Refused } from "../core/errors.js";
import { now, pause, type Signal } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { AGAIN, type Local } from "./local.js";
import type { Answer, Lost } from "./wire.js";

const MAX_PAUSE = 1; // seconds between two rounds of all masters
const NOT_CARRIED_OUT = new Set(["NO_LEADER", "STOPPING", "OVERLOADED", "NOT_LEADER", "TOKEN_EXPIRED"]);
const PROXY_BUSY = new Set([408, 429]);

/** Returns a master's error, or one without a reason for the answer of anything else. */
function refusalOf(answer: Answer, who: string): Refused {
  try {
    const problem: Json = answer.json();
    if (typeof problem.reason === "string") {
      return new Refused(answer.status, problem);
    }
  } catch {
    // It is no JSON.
  }
  const cause = answer.status === 413 ? ", the request exceeds the proxy's size limit" : "";
  return new Refused(answer.status, { detail: `${who} is no master, or a proxy has answered for it: HTTP status ${answer.status}${cause}` });
}

/** One call's search for a master that answers. */
export class Search {
  at: number;
  maybe = false; // a master may have carried the call out
  readonly #why = new Map<number, Error>(); // by the place of the address
  readonly #round = new Set<number>(); // the masters that were tried since the last pause
  #pause = 0.05;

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
    this.maybe ||= error.sent;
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

  /** Goes on after an answer that another try may change, or throws what it says. */
  async refused(answer: Answer): Promise<void> {
    const refusal = refusalOf(answer, this.masters.wires[this.at]!.address.text);
    const overloaded = refusal.reason === "OVERLOADED" || (!refusal.reason && PROXY_BUSY.has(answer.status));
    this.masters.expired = refusal.reason === "TOKEN_EXPIRED" && this.masters.proof.settings.tokenFile ? refusal : undefined;
    if (!AGAIN.has(answer.status) && !overloaded && !this.masters.expired) {
      throw refusal;
    }
    this.maybe ||= !NOT_CARRIED_OUT.has(refusal.reason);
    this.#why.set(this.at, refusal);
    await this.#next(overloaded ? Number(answer.headers["retry-after"]) || 0 : 0);
  }

  /** Turns to the next master, after a pause if all were tried. */
  async #next(after: number): Promise<void> {
    const { masters } = this;
    this.end = Math.min(this.end, now() + this.patience);
    const trouble = [...this.#why].map(([i, e]) => `${masters.wires[i]!.address.text}: ${e.message}`).join("; ");
    this.outcome.maybe = this.maybe;
    const failed = this.at;
    this.#round.add(failed);
    masters.liveness.explore();
    const allTried = masters.liveness.after(failed).every((i) => this.#round.has(i));
    masters.failed(trouble, this.warns && allTried);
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
      throw masters.late(trouble, this.maybe);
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
