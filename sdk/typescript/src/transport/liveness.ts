/**
 * Detects a master that has stopped responding (a silent master), and moves its calls to another master.
 *
 * A machine that loses its power or its network does not close its connections. So when calls wait at a master that
 * sends nothing, the client probes the master's /livez. If the probe gets no response while another master responds,
 * all waiting calls are aborted and retried at the other master. Probing is cheaper than sending slow calls twice,
 * which would double the load on an overloaded cluster.
 *
 * If another master names a new leader, the client fails over without waiting for the probe to time out.
 *
 * An address that belongs to no member may be a proxy with several masters behind it. Each request carries a route,
 * which is a header value that the proxy can use to choose the master. If a probe gets no response while a probe with
 * another route does, the waiting calls are retried with the working route. All routes are probed, because a proxy may
 * have changed its choice since a call started, or may ignore routes and use round robin.
 *
 * A learned member is a master whose address came from the cluster instead of the settings. It gets calls only after it
 * has responded to a probe. Therefore no call waits for an address that this client cannot reach, such as behind a
 * proxy.
 */

import { clearTimeout, setTimeout } from "node:timers";

import { now, pause, Trigger } from "../core/pause.js";

/** A master is probed after this time without a response. */
const QUIET_SECONDS = 0.3;
/** Replaces QUIET_SECONDS for calls that ask the master to wait, such as long polls. */
const LONG_POLL_QUIET_SECONDS = 1;
/** How long a master may take to answer a probe before it counts as silent, unless the master is known to be slow. */
const PROBE_TIMEOUT_SECONDS = 0.5;
const MAX_PROBE_TIMEOUT_SECONDS = 10;
/** How long a master continues to count as silent, unreachable or slow. */
const PENALTY_SECONDS = 30;
/**
 * The timeout for checking whether a master is reachable at an address that the client has learned from the cluster.
 */
const EXPLORE_TIMEOUT_SECONDS = 2;
/** The delay before an address that was learned from the cluster is checked again, after it has not responded. */
const EXPLORE_RETRY_SECONDS = 0.5;
/** The interval between two checks for a new leader or a new route. */
const CHECK_INTERVAL_SECONDS = 0.05;
/** How long a proxy may still send calls to an unresponsive master, after the client has changed its route header. */
const SUSPECT_SECONDS = 5;
/** The values of the route header. nginx and HAProxy hash them to different masters, in clusters of three or five. */
const ROUTES = ["0", "7", "h"];

/** The result of a probe: the master is healthy, knows no leader, or does not respond. */
export type Health = "well" | "leaderless" | "silent";

/** Probes the master with the index `at`, with a timeout in seconds and a route. */
export type Probe = (at: number, seconds: number, route: string) => Promise<Health>;

/** A failover action, which moves the calls that wait at an address to another master or route. */
type Failover = () => void;

/** A call that is waiting for a master's response. */
export interface Waiting {
  /** Fires when the call should be retried at another master. */
  readonly left: Trigger;
  /** Records that the master has sent a part of its response. */
  heard(): void;
  /** Records that the call has stopped waiting. */
  end(answered: boolean): void;
}

/** The liveness state of one master address. All times are on the clock of `now`. */
class Master {
  /** The abort trigger of each waiting call, mapped to whether the call is a long poll. */
  readonly waiting = new Map<Trigger, boolean>();
  /** The time of the master's last response, or of the end of the last probe. */
  heard = -Infinity;
  probing = false;
  avoidUntil = -Infinity;
  /** The time until which the master counts as unreachable after a failed connection. */
  lostUntil = -Infinity;
  /** The longer probe timeout that applies until `slowUntil`. */
  slowTime = PROBE_TIMEOUT_SECONDS;
  slowUntil = -Infinity;
  /** Whether the cluster lists this address as a member. */
  member = false;
  /** Whether the last probe has reached the master. It is undefined if the master has to be probed. */
  reachable: boolean | undefined;
  exploreAfter = -Infinity;
  /** The time at which the last probe ended. */
  probed = -Infinity;
  /** The leader that the master's last response has named. */
  leader = "";
  route = ROUTES[Math.floor(Math.random() * ROUTES.length)]!;
  /** The time at which a silent master was last detected behind this address. */
  rerouted = -Infinity;

  constructor(readonly configured: boolean) {}

  get known(): boolean {
    return this.configured || this.member;
  }

  get usable(): boolean {
    return this.configured || (this.member && this.reachable === true);
  }

  /** All routes, starting with the current route. */
  get routes(): string[] {
    const first = ROUTES.indexOf(this.route);
    return [...ROUTES.slice(first), ...ROUTES.slice(0, first)];
  }

  get probeTime(): number {
    return now() < this.slowUntil ? this.slowTime : PROBE_TIMEOUT_SECONDS;
  }
}

/** Tracks which masters respond, for all calls of one client. A master is identified by its index, `at`. */
export class Liveness {
  /** The index of the master to which the next call goes. */
  preferred = 0;
  readonly #masters: Master[];
  readonly #probe: Probe;

  constructor(count: number, probe: Probe) {
    this.#masters = Array.from({ length: count }, () => new Master(true));
    this.#probe = probe;
  }

  /**
   * Records which masters the cluster lists as members. An index beyond the known masters adds a master whose address
   * was learned from the cluster.
   */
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
      // The learned addresses are checked now, because the configured addresses may be gone permanently.
      this.explore();
    }
    if (!preferred.known) {
      this.preferred = this.after(this.preferred)[0]!;
    }
  }

  /**
   * Returns the usable masters in the order in which to try them after master `at`. Recently silent masters come late,
   * and `at` comes last.
   */
  after(at: number): number[] {
    return this.#ranked(at).filter((i) => this.#masters[i]!.usable);
  }

  #ranked(at: number): number[] {
    const moment = now();
    const rank = (i: number): number => {
      const { avoidUntil, member, usable, configured } = this.#masters[i]!;
      // The drawbacks are listed from the worst to the mildest. A proxy ranks before unreachable members, and a
      // replaced master ranks after the current members.
      const drawbacks = [i === at, avoidUntil > moment, i !== this.preferred, !(member && usable), !configured];
      return drawbacks.reduce((sum, drawback) => 2 * sum + Number(drawback), 0);
    };
    const ring = this.#masters.map((_, i) => (at + 1 + i) % this.#masters.length);
    return ring.filter((i) => this.#masters[i]!.known).sort((a, b) => rank(a) - rank(b));
  }

  /** Records the header Taskraft-Leader of a master's response. `leader` is "" if the header is missing. */
  noteLeader(at: number, leader: string): void {
    this.#masters[at]!.leader = leader;
  }

  /** Returns the header Taskraft-Route for a request. */
  route(at: number): string {
    return this.#masters[at]!.route;
  }

  /**
   * Switches to the next route, so that a proxy chooses another master. Call it when the current master cannot serve
   * calls.
   */
  turnRoute(at: number): void {
    const master = this.#masters[at]!;
    master.route = master.routes[1]!;
  }

  /** Records that a connection to a master has failed. */
  lost(at: number): void {
    this.#masters[at]!.lostUntil = now() + PENALTY_SECONDS;
    this.#masters[at]!.reachable = undefined;
  }

  /**
   * Chooses the master for the next calls, after a response from master `at`. The leader is preferred, so that no
   * follower has to forward calls. There are two exceptions. The client avoids a leader that it has recently failed to
   * reach. If `at` is not a member's address, as with a proxy, the client also does not switch to an address that it
   * has learned from the cluster.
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
      // The timeout is short, because a pending probe delays the exit of the process.
      this.#explore(leader, master.probeTime);
    }
  }

  /**
   * Starts to check the addresses that were learned from the cluster and are not usable yet. It does not wait for the
   * results.
   */
  explore(): void {
    this.#masters.forEach((_, at) => this.#explore(at, EXPLORE_TIMEOUT_SECONDS));
  }

  /** Whether every address that was learned from the cluster has been checked for reachability. */
  get explored(): boolean {
    return this.#masters.every(({ configured, member, reachable }) => configured || !member || reachable !== undefined);
  }

  #explore(at: number, seconds: number): void {
    const master = this.#masters[at]!;
    if (master.member && !master.usable && now() >= master.exploreAfter) {
      master.exploreAfter = Infinity;
      void this.#reach(at, seconds).finally(() => {
        master.exploreAfter = now() + EXPLORE_RETRY_SECONDS;
      });
    }
  }

  /** Probes a master, and records whether it is reachable. */
  async #reach(at: number, seconds: number): Promise<Health> {
    const health = await this.#probe(at, seconds, this.route(at));
    if (health === "silent") {
      this.lost(at);
    }
    this.#masters[at]!.reachable = health !== "silent";
    return health;
  }

  /**
   * Registers a call that waits at a master, and probes the master if it stays quiet. `waits` is true for a long poll.
   * `cuts` is the number of times that the call has already been aborted because of a silent master.
   */
  begin(at: number, waits: boolean, cuts = 0): Waiting {
    const master = this.#masters[at]!;
    const limit = waits ? LONG_POLL_QUIET_SECONDS : QUIET_SECONDS;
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

  /**
   * Checks on one call that waits at a proxy, and returns the seconds until the next check. Each call is watched
   * separately, because the responses to other calls may come from other masters.
   */
  #watchBehindProxy(at: number, call: Trigger, began: number, moved: number, cuts: number): number {
    const master = this.#masters[at]!;
    // The time limit doubles with each abort, so that a call that is merely slow eventually finishes.
    const left = Math.max(began + QUIET_SECONDS * 2 ** cuts, moved + LONG_POLL_QUIET_SECONDS) - now();
    if (left > 0) {
      return left;
    }
    if (began < master.rerouted + SUSPECT_SECONDS) {
      call.abort();
    } else if (now() > master.probed + QUIET_SECONDS) {
      void this.check(at, ROUTES.length);
    }
    return CHECK_INTERVAL_SECONDS;
  }

  /** Probes an address with up to `count` routes, and stops at the first route that is unhealthy. */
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

  /** Probes a master, and fails over if another master or route is healthier. Returns true if the master is healthy. */
  async #checkOnce(at: number, route: string): Promise<boolean> {
    const master = this.#masters[at]!;
    const [began, allowed, over] = [now(), master.probeTime, new AbortController()];
    let health = undefined as Health | undefined;
    const probed = this.#probe(at, 2 * allowed, route).then((found) => {
      health = found;
      over.abort();
      if (found !== "silent" && now() - began > allowed) {
        master.slowTime = Math.min(2 * allowed, MAX_PROBE_TIMEOUT_SECONDS);
        master.slowUntil = now() + PENALTY_SECONDS;
      }
    });
    let failover: Failover | undefined;
    await pause(CHECK_INTERVAL_SECONDS, over.signal);
    while (!over.signal.aborted && !failover && now() - began < allowed) {
      failover = await this.#findFailoverToNewLeader(at);
      const interval = Math.max(CHECK_INTERVAL_SECONDS, (now() - began) / 10); // an overloaded cluster gets fewer probes
      await pause(failover ? 0 : interval, over.signal);
    }
    if (health !== "well" && health !== "leaderless") {
      failover ??= await this.#findFailoverFromSilence(at, route);
    }
    // `health` is read again, because the probe's response may have been processed only now if this process was
    // stalled.
    if (health === "leaderless") {
      failover = await this.#findFailoverToMaster(at, true);
    }
    const isWell = health === "well";
    if (!isWell) {
      failover?.();
    }
    await probed;
    return isWell;
  }

  /**
   * Checks whether the leader has changed, by asking the master after `at`. If that master names another leader than
   * `at` last did, the result is an action that moves the waiting calls.
   */
  async #findFailoverToNewLeader(at: number): Promise<Failover | undefined> {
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

  async #findFailoverFromSilence(at: number, route: string): Promise<Failover | undefined> {
    if (this.after(at).length === 1) {
      // Try the other routes first. The members are unreachable behind a proxy, and probing each member would take a
      // full timeout.
      return (await this.#findFailoverToRoute(at, route)) ?? this.#findFailoverToMaster(at, false);
    }
    return (await this.#findFailoverToMaster(at, false)) ?? this.#findFailoverToRoute(at, route);
  }

  async #findFailoverToMaster(at: number, needsLeader: boolean): Promise<Failover | undefined> {
    const other = await this.#findOtherMaster(at);
    return other && (other.health === "well" || !needsLeader) ? () => this.#leave(at, other.at) : undefined;
  }

  async #findFailoverToRoute(at: number, silentRoute: string): Promise<Failover | undefined> {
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

  /** Aborts the calls that wait at a master, and directs their retries and later calls to the master `other`. */
  #leave(at: number, other: number): void {
    const master = this.#masters[at]!;
    master.avoidUntil = now() + PENALTY_SECONDS;
    this.preferred = other;
    master.waiting.forEach((_, call) => call.abort());
  }

  /**
   * Changes the route header for a proxy, so that the proxy chooses another master. The long polls at the proxy are
   * aborted, and retried with the new route.
   */
  #reroute(at: number, route: string): void {
    const master = this.#masters[at]!;
    master.route = route;
    master.rerouted = now();
    for (const [call, waits] of master.waiting) {
      if (waits) {
        call.abort(); // other calls are aborted by #watchBehindProxy
      }
    }
  }

  /** Finds another master that responds, preferably a master that knows a leader. */
  async #findOtherMaster(at: number): Promise<{ at: number; health: Health } | undefined> {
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
        master.avoidUntil = now() + PENALTY_SECONDS;
      } else {
        leaderless ??= { at: i, health };
      }
    }
    return leaderless;
  }
}
