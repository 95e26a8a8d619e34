/**
 * Noticing a master that has gone silent.
 *
 * A machine that loses its power or its network closes no connection. When calls wait at a master that
 * sends nothing, its /livez is probed. If that gets no answer while another master answers, all calls that
 * wait there are ended, and are retried at the other master. Probing is cheaper than sending slow calls
 * twice, which would double the load on an overloaded cluster.
 *
 * A master that does not answer its probe is left sooner once another master names a new leader.
 *
 * An address that is no member's may be a proxy's, with several masters behind it. Each request to it has a route, by
 * which the proxy can choose the master. If a probe gets no answer while one with another route does, the calls that
 * wait there are retried with that route. All routes are probed, because a proxy may have changed its choice since a
 * call began, or may ignore routes and take its masters in turn.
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
const LOOK = 0.05; // seconds between two checks for a new leader or a new route
const SUSPECT_TIME = 5; // seconds after a change of route, in which the proxy may still use its silent master
const ROUTES = ["0", "7", "h"]; // nginx and HAProxy hash these to different masters, among three or five

/** What a probe finds out. */
export type Health = "well" | "leaderless" | "silent";

/** Probes a master by its index, within so many seconds. */
export type Probe = (at: number, seconds: number, route: string) => Promise<Health>;

/** Takes the calls that wait at an address to another master or route. */
type Escape = () => void;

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
  readonly waiting = new Map<Trigger, boolean>(); // whether each call asks the master to wait
  heard = -Infinity; // its last answer, or the end of the last probe
  probing = false;
  avoidUntil = -Infinity;
  lostUntil = -Infinity; // a connection to it has failed
  slowTime = PROBE_TIME; // for a probe, until slowUntil
  slowUntil = -Infinity;
  member = false; // the cluster lists this address
  reachable: boolean | undefined; // as a probe has found; undefined: it has to be probed
  exploreAfter = -Infinity;
  probed = -Infinity; // the end of the last probe
  leader = ""; // as its last answer has named it
  route = ROUTES[Math.floor(Math.random() * ROUTES.length)]!;
  rerouted = -Infinity; // when a silent master was last found behind this address

  constructor(readonly configured: boolean) {}

  get known(): boolean {
    return this.configured || this.member;
  }

  get usable(): boolean {
    return this.configured || (this.member && this.reachable === true);
  }

  /** All routes, beginning with the present one. */
  get routes(): string[] {
    const first = ROUTES.indexOf(this.route);
    return [...ROUTES.slice(first), ...ROUTES.slice(0, first)];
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

  /** Notes the header Taskraft-Leader of an answer, or "" if it has none. */
  noteLeader(at: number, leader: string): void {
    this.#masters[at]!.leader = leader;
  }

  /** Returns the header Taskraft-Route for a request. */
  route(at: number): string {
    return this.#masters[at]!.route;
  }

  /** Has a proxy choose another master, because the present one cannot serve calls. */
  turnRoute(at: number): void {
    const master = this.#masters[at]!;
    master.route = master.routes[1]!;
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
    const health = await this.#probe(at, seconds, this.route(at));
    if (health === "silent") {
      this.lost(at);
    }
    this.#masters[at]!.reachable = health !== "silent";
    return health;
  }

  /** Notes that a call waits at a master. `cuts` is how often the call has been ended for a silence. */
  begin(at: number, waits: boolean, cuts = 0): Waiting {
    const master = this.#masters[at]!;
    const limit = waits ? QUIET_WAITING : QUIET;
    const call = new Trigger();
    const began = now();
    let moved = -Infinity;
    const look = (): void => {
      if (!master.member && !waits) {
        timer = setTimeout(look, 1000 * this.#watchBehindProxy(at, call, began, moved, cuts));
        return;
      }
      const early = master.heard + limit - now();
      timer = setTimeout(look, 1000 * (early > 0 ? early : limit));
      if (early <= 0 && (!master.member || this.#ranked(at).some((i) => i !== at))) {
        void this.check(at);
      }
    };
    let timer = setTimeout(look, 1000 * limit);
    master.waiting.set(call, waits);
    return {
      left: call,
      heard: () => (master.heard = moved = now()),
      end: (answered) => {
        clearTimeout(timer);
        master.waiting.delete(call);
        if (answered) {
          master.heard = now();
        }
      },
    };
  }

  /** Watches one call, because the answers to other calls may come from other masters. Returns when to look again. */
  #watchBehindProxy(at: number, call: Trigger, began: number, moved: number, cuts: number): number {
    const master = this.#masters[at]!;
    // The limit doubles, so that a call which is merely slow finishes in the end.
    const left = Math.max(began + QUIET * 2 ** cuts, moved + QUIET_WAITING) - now();
    if (left > 0) {
      return left;
    }
    if (began < master.rerouted + SUSPECT_TIME) {
      call.abort();
    } else if (now() > master.probed + QUIET) {
      void this.check(at, ROUTES.length);
    }
    return LOOK;
  }

  /** Probes an address with `count` routes, until one of them is found to be in trouble. */
  async check(at: number, count = 1): Promise<void> {
    const master = this.#masters[at]!;
    if (master.probing) {
      return;
    }
    master.probing = true;
    for (const route of master.routes.slice(0, count)) {
      const isWell = await this.#checkOnce(at, route);
      if (!isWell) {
        break;
      }
    }
    master.heard = master.probed = now();
    master.probing = false;
  }

  /** Probes a master, and leaves it if another one is in better shape. true: it is well. */
  async #checkOnce(at: number, route: string): Promise<boolean> {
    const master = this.#masters[at]!;
    const [began, allowed, over] = [now(), master.probeTime, new AbortController()];
    let health = undefined as Health | undefined;
    const probed = this.#probe(at, 2 * allowed, route).then((found) => {
      health = found;
      over.abort();
      if (found !== "silent" && now() - began > allowed) {
        master.slowTime = Math.min(2 * allowed, MAX_PROBE_TIME);
        master.slowUntil = now() + REMEMBER;
      }
    });
    let escape: Escape | undefined;
    await pause(LOOK, over.signal);
    while (!over.signal.aborted && !escape && now() - began < allowed) {
      escape = await this.#escapeToNewLeader(at);
      const interval = Math.max(LOOK, (now() - began) / 10); // an overloaded cluster gets fewer probes
      await pause(escape ? 0 : interval, over.signal);
    }
    if (health !== "well" && health !== "leaderless") {
      escape ??= await this.#escapeFromSilence(at, route);
    }
    // The answer may have been read only now: this process may have been the one that stood still.
    if (health === "leaderless") {
      escape = await this.#escapeToMaster(at, true);
    }
    const isWell = health === "well";
    if (!isWell) {
      escape?.();
    }
    await probed;
    return isWell;
  }

  /** Finds an escape if the next master knows a leader that this master has not named. */
  async #escapeToNewLeader(at: number): Promise<Escape | undefined> {
    const oldLeader = this.#masters[at]!.leader;
    this.explore();
    if (!oldLeader) {
      return undefined;
    }
    const i = this.after(at)[0]!;
    const other = this.#masters[i]!;
    const isWell = i !== at && (await this.#reach(i, other.probeTime)) === "well";
    return isWell && other.leader !== "" && other.leader !== oldLeader ? () => this.#leave(at, i) : undefined;
  }

  async #escapeFromSilence(at: number, route: string): Promise<Escape | undefined> {
    if (this.after(at).length === 1) {
      // The members are out of reach behind a proxy, and each would cost a probe's time.
      return (await this.#escapeToRoute(at, route)) ?? this.#escapeToMaster(at, false);
    }
    return (await this.#escapeToMaster(at, false)) ?? this.#escapeToRoute(at, route);
  }

  async #escapeToMaster(at: number, needsLeader: boolean): Promise<Escape | undefined> {
    const other = await this.#other(at);
    return other && (other.health === "well" || !needsLeader) ? () => this.#leave(at, other.at) : undefined;
  }

  async #escapeToRoute(at: number, silentRoute: string): Promise<Escape | undefined> {
    const master = this.#masters[at]!;
    if (master.member || !master.configured) {
      return undefined;
    }
    for (const route of master.routes.filter((one) => one !== silentRoute)) {
      if ((await this.#probe(at, master.probeTime, route)) !== "silent") {
        return () => this.#reroute(at, route);
      }
    }
    return undefined;
  }

  /** Ends the calls that wait at a master, and sends them and later ones to another. */
  #leave(at: number, other: number): void {
    const master = this.#masters[at]!;
    master.avoidUntil = now() + REMEMBER;
    this.preferred = other;
    master.waiting.forEach((_, call) => call.abort());
  }

  /** Ends the calls that wait at a proxy, so that they are retried with another route. */
  #reroute(at: number, route: string): void {
    const master = this.#masters[at]!;
    master.route = route;
    master.rerouted = now();
    for (const [call, waits] of master.waiting) {
      if (waits) {
        call.abort(); // the others end themselves, in #watchBehindProxy
      }
    }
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
