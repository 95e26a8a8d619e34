/** Finding a master that answers. */

import { NoMaster, NotTrusted, Refused } from "../core/errors.js";
import { now, pause, type Signal } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { type Health, Liveness } from "./liveness.js";
import { Numbers } from "./numbers.js";
import type { Proof } from "./proof.js";
import type { Address } from "./settings.js";
import { type Answer, Lost, Wire } from "./wire.js";

const MAX_PAUSE = 1; // seconds between two rounds of all masters
const AGAIN = new Set([502, 503, 504]); // another master, or the same one a little later, may do better
const NOT_CARRIED_OUT = new Set(["NO_LEADER", "STOPPING", "OVERLOADED", "NOT_LEADER", "TOKEN_EXPIRED"]);

/** What a client has in one process: a copy of the process must share no connection and no client id. */
export class Local {
  readonly pid = process.pid;
  readonly wires: Wire[];
  readonly liveness: Liveness;
  numbers = new Numbers();
  /** Each address with the reason why it has failed, until a master answers again. */
  trouble = "";
  /** The last answer, if that was TOKEN_EXPIRED and the token file may get a new JWT. */
  expired: Refused | undefined;

  constructor(
    addresses: Address[],
    readonly proof: Proof,
  ) {
    this.wires = addresses.map((address) => new Wire(address, proof));
    this.liveness = new Liveness(addresses.length, (at, seconds) => this.#probe(this.wires[at]!, seconds));
  }

  /** Notes a successful answer. The next call goes to the leader that it names, or else to the same master. */
  answered({ at, headers }: Answer): void {
    this.trouble = "";
    this.expired = undefined;
    this.liveness.preferred = at;
    const leader = String(headers["taskraft-leader"] ?? "").replace(/^\w+:\/\//, "");
    if (leader && leader !== this.wires[at]!.authority) {
      this.liveness.follow(this.wires.findIndex((wire) => wire.authority === leader));
    }
  }

  /** Returns the error of a call whose time is over. Only NoMaster can tell that it may have taken effect. */
  late(why: string, maybe: boolean): NoMaster | Refused {
    return this.expired && !maybe ? this.expired : new NoMaster(`no master has answered in time (${why})`, maybe);
  }

  async #probe(wire: Wire, seconds: number): Promise<Health> {
    const token = this.proof.token();
    const headers: Record<string, string> = token ? { Authorization: `Bearer ${token}` } : {};
    for (;;) {
      try {
        const what = { method: "GET", path: "/livez", headers, body: undefined, seconds, signal: undefined };
        const answer = await wire.exchange(what);
        if (AGAIN.has(answer.status)) {
          return "silent"; // a proxy answers in its place
        }
        return answer.headers["taskraft-leaderless"] ? "leaderless" : "well";
      } catch (e) {
        wire.close();
        if (!(e instanceof Lost && e.stale)) {
          return "silent";
        }
      }
    }
  }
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
    const whys = [...this.#why.values()];
    if (whys.length === this.masters.wires.length && whys.every((e) => e instanceof NotTrusted)) {
      throw whys.at(-1)!;
    }
    if (whys.length === this.masters.wires.length && !whys.some((e) => e instanceof Refused)) {
      this.masters.expired = undefined; // all masters are gone
    }
    await this.#next(0);
  }

  /** Goes on after an answer that another try may change, or throws what it says. */
  async refused(answer: Answer): Promise<void> {
    let problem: Json;
    try {
      problem = answer.json();
    } catch {
      const { text } = this.masters.wires[this.at]!.address;
      problem = { detail: `${text} is no master: it answers with HTTP status ${answer.status}` };
    }
    const refusal = new Refused(answer.status, problem);
    const overloaded = refusal.reason === "OVERLOADED";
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
    masters.trouble = trouble;
    this.outcome.maybe = this.maybe;
    const failed = this.at;
    const allTried = this.#round.add(failed).size === masters.wires.length;
    if (allTried) {
      this.#round.clear();
    }
    this.at = masters.liveness.after(failed).find((i) => !this.#round.has(i))!;
    if (masters.liveness.preferred === failed) {
      masters.liveness.preferred = this.at; // other calls need not find out for themselves
    }
    if (allTried) {
      after = Math.max(after, this.#pause * (0.75 + Math.random() / 2));
      this.#pause = Math.min(2 * this.#pause, MAX_PAUSE);
    }
    const left = this.end - now();
    if (after > 0 && left > 0) {
      await pause(Math.min(after, left), this.signal);
      this.signal?.throwIfAborted();
    }
    if (after >= left - 0.001) {
      throw masters.late(trouble, this.maybe);
    }
  }
}
