/**
 * Noticing a master that has gone silent.
 *
 * A machine that loses its power or its network closes no connection. When calls wait at a master that
 * sends nothing, its /livez is probed. If that gets no answer while another master answers, all calls that
 * wait there are ended, and are retried at the other master. Probing is cheaper than sending slow calls
 * twice, which would double the load on an overloaded cluster.
 *
 * A member that was learned from the cluster gets calls only after it has answered a probe. So no call waits
 * for an address that is unreachable from here, as behind a proxy.
 */

import { clearTimeout, setTimeout } from "node:timers";

import { now, pause, Trigger } from "../core/pause.js";

const QUIET = 0.3; // seconds without an answer from a master before it is probed
const QUIET_WAITING = 1; // the same for calls that ask the master to wait, such as polls
const PROBE_TIME = 0.5; // for the answer to a probe, unless the master is known to be slow
const MAX_PROBE_TIME = 10;
const REMEMBER = 30; // seconds for which a master counts as silent, or as slow
const EXPLORE_TIME = 2; // for the answer to the first probe of a learned member
const EXPLORE_AGAIN = 0.5; // seconds before a learned member that has not answered is probed again

/** What a probe finds out. */
export type Health = "well" | "leaderless" | "silent";

/** Probes a master by its index, within so many seconds. */
export type Probe = (at: number, seconds: number) => Promise<Health>;

/** A call that waits at a master. */
export interface Waiting {
  /** Fires when the call should be retried at another master. */
  readonly left: Trigger;
  /** Notes that the master has sent a part of its answer. */
  heard(): void;
  /** Notes that the call no longer waits. */
  end(answered: boolean): void;
}

class Master {
  readonly waiting = new Set<Trigger>();
  heard = -Infinity; // its last answer, or the end of the last probe
  probing = false;
  avoidUntil = -Infinity;
  lostUntil = -Infinity; // a connection to it has failed
  slowTime = PROBE_TIME; // for a probe, until slowUntil
  slowUntil = -Infinity;
  member = false; // the cluster lists this address
  reachable: boolean | undefined; // as a probe has found; undefined: it has to be probed
  exploreAfter = -Infinity;

  constructor(readonly configured: boolean) {}

  get known(): boolean {
    return this.configured || this.member;
  }

  get usable(): boolean {
    return this.configured || (this.member && this.reachable === true);
  }

  get probeTime(): number {
    return now() < this.slowUntil ? this.slowTime : PROBE_TIME;
  }
}

/** Tracks which masters answer, for all calls of one client. */
export class Liveness {
  /** Where the next call goes. */
  preferred = 0;
  readonly #masters: Master[];
  readonly #probe: Probe;

  constructor(count: number, probe: Probe) {
    this.#masters = Array.from({ length: count }, () => new Master(true));
    this.#probe = probe;
  }

  /** Notes which masters the cluster lists. An index beyond the last one adds a learned master. */
  setMembers(members: number[]): void {
    while (this.#masters.length <= Math.max(...members)) {
      this.#masters.push(new Master(false));
    }
    for (const [i, master] of this.#masters.entries()) {
      master.member = members.includes(i);
      if (!master.member) {
        master.reachable = undefined;
      }
    }
    const preferred = this.#masters[this.preferred]!;
    if (!preferred.configured) {
      this.explore(); // the configured addresses may be gone for good
    }
    if (!preferred.known) {
      this.preferred = this.after(this.preferred)[0]!;
    }
  }

  /** Returns the usable masters in the order to try after one: those that were silent come last. */
  after(at: number): number[] {
    return this.#ranked(at).filter((i) => this.#masters[i]!.usable);
  }

  #ranked(at: number): number[] {
    const moment = now();
    const rank = (i: number): number => {
      const { avoidUntil, member, usable, configured } = this.#masters[i]!;
      // A proxy comes before unreachable members, and a replaced master behind the present ones.
      const drawbacks = [i === at, avoidUntil > moment, i !== this.preferred, !(member && usable), !configured];
      return drawbacks.reduce((sum, drawback) => 2 * sum + Number(drawback), 0);
    };
    const ring = this.#masters.map((_, i) => (at + 1 + i) % this.#masters.length);
    return ring.filter((i) => this.#masters[i]!.known).sort((a, b) => rank(a) - rank(b));
  }

  /** Notes that a connection to a master has failed. */
  lost(at: number): void {
    this.#masters[at]!.lostUntil = now() + REMEMBER;
    this.#masters[at]!.reachable = undefined;
  }

  /**
   * Notes an answer, and prefers the leader, which spares a follower the forwarding, unless this client has had trouble
   * reaching it. An address that is no member's, such as a proxy's, is not left for a learned one.
   */
  prefer(at: number, leader: number): void {
    const answering = this.#masters[at]!;
    const master = this.#masters[leader] ?? answering;
    if (answering.known) {
      this.preferred = at;
    }
    if (master === answering || now() <= Math.max(master.avoidUntil, master.lostUntil) || !(master.configured || answering.member)) {
      return;
    }
    if (master.usable) {
      this.preferred = leader;
    } else if (master.member) {
      this.#explore(leader, master.probeTime); // briefly, because a probe delays the exit of the process
    }
  }

  /** Probes the learned members that are not usable yet, without waiting for them. */
  explore(): void {
    this.#masters.forEach((_, at) => this.#explore(at, EXPLORE_TIME));
  }

  /** Whether every learned member has been probed. */
  get explored(): boolean {
    return this.#masters.every(({ configured, member, reachable }) => configured || !member || reachable !== undefined);
  }

  #explore(at: number, seconds: number): void {
    const master = this.#masters[at]!;
    if (master.member && !master.usable && now() >= master.exploreAfter) {
      master.exploreAfter = Infinity;
      void this.#reach(at, seconds).finally(() => {
        master.exploreAfter = now() + EXPLORE_AGAIN;
      });
    }
  }

  /** Probes a master, and notes whether it is reachable. */
  async #reach(at: number, seconds: number): Promise<Health> {
    const health = await this.#probe(at, seconds);
    if (health === "silent") {
      this.lost(at);
    }
    this.#masters[at]!.reachable = health !== "silent";
    return health;
  }

  /** Notes that a call waits at a master. */
  begin(at: number, waits: boolean): Waiting {
    const master = this.#masters[at]!;
    const limit = waits ? QUIET_WAITING : QUIET;
    const call = new Trigger();
    const look = (): void => {
      const early = master.heard + limit - now();
      timer = setTimeout(look, 1000 * (early > 0 ? early : limit));
      if (early <= 0 && this.#ranked(at).some((i) => i !== at)) {
        void this.check(at);
      }
    };
    let timer = setTimeout(look, 1000 * limit);
    master.waiting.add(call);
    return {
      left: call,
      heard: () => (master.heard = now()),
      end: (answered) => {
        clearTimeout(timer);
        master.waiting.delete(call);
        if (answered) {
          master.heard = now();
        }
      },
    };
  }

  /** Probes a master, and leaves it if another one is in better shape. */
  async check(at: number): Promise<void> {
    const master = this.#masters[at]!;
    if (master.probing) {
      return;
    }
    const [began, allowed, over] = [now(), master.probeTime, new AbortController()];
    master.probing = true;
    let health = undefined as Health | undefined;
    const probed = this.#probe(at, 2 * allowed).then((found) => {
      health = found;
      over.abort();
      if (found !== "silent" && now() - began > allowed) {
        master.slowTime = Math.min(2 * allowed, MAX_PROBE_TIME);
        master.slowUntil = now() + REMEMBER;
      }
    });
    await pause(allowed, over.signal);
    const other = health === "well" ? undefined : await this.#other(at);
    // The answer may have been read only now: this process may have been the one that stood still.
    if (other && (health as Health) !== "well" && (other.health === "well" || health !== "leaderless")) {
      master.avoidUntil = now() + REMEMBER;
      this.preferred = other.at;
      master.waiting.forEach((call) => call.abort());
    }
    await probed;
    master.heard = now();
    master.probing = false;
  }

  /** Returns another master that answers, preferably one that knows a leader. */
  async #other(at: number): Promise<{ at: number; health: Health } | undefined> {
    let leaderless: { at: number; health: Health } | undefined;
    this.explore();
    for (const i of this.#ranked(at).filter((other) => other !== at)) {
      const master = this.#masters[i]!;
      const health = await this.#reach(i, master.probeTime);
      if (health === "well") {
        master.avoidUntil = -Infinity;
        return { at: i, health };
      }
      if (health === "silent") {
        master.avoidUntil = now() + REMEMBER;
      } else {
        leaderless ??= { at: i, health };
      }
    }
    return leaderless;
  }
}
