/** Holds a client's connections, its client id and its view of the masters. */

import { NoMaster, type Refused } from "../core/errors.js";
import { log } from "../core/log.js";
import { now } from "../core/pause.js";
import { type Health, Liveness } from "./liveness.js";
import { Refresher } from "./member-refresh.js";
import { memberAddresses, NO_ROSTER, type Roster, updatedRoster } from "./members.js";
import { Numbers } from "./numbers.js";
import type { Proof } from "./proof.js";
import type { Address } from "./settings.js";
import { VersionCheck } from "./version-check.js";
import { type Answer, Lost, Wire } from "./wire.js";

/** An outage is logged after this time without a master. A leader election takes less time. */
const WARN_AFTER_SECONDS = 3;

/**
 * The per-process state of a client. A copy of the process must not share the connections or the client id with the
 * original.
 */
export class Local {
  readonly pid = process.pid;
  /**
   * The connections to each master address. Addresses learned from the cluster are appended, so an index stays valid.
   */
  readonly wires: Wire[];
  roster = NO_ROSTER;
  readonly #configured: number;
  readonly #refresher = new Refresher(this);
  readonly liveness: Liveness;
  readonly versionCheck = new VersionCheck();
  numbers = new Numbers();
  /** Lists each failed address with the reason for its failure. It is reset to "" when a master responds. */
  trouble = "";
  /**
   * The error from the last response, if its reason was TOKEN_EXPIRED and the token file may still receive a new JWT.
   */
  expired: Refused | undefined;
  /** The time of the first failure since the last successful response. */
  #firstFailure = Infinity;
  #outageLogged = false;
  /** The send time of the latest request to which a master has responded. */
  passedAt = -Infinity;

  constructor(
    addresses: Address[],
    readonly proof: Proof,
  ) {
    this.#configured = addresses.length;
    this.wires = addresses.map((address) => new Wire(address, proof));
    this.liveness = new Liveness(addresses.length, (at, seconds, route) => this.#probe(at, seconds, route));
  }

  /**
   * Whether a master has ever responded to this client, including before the process was copied. If so, the client's
   * addresses are known to be correct.
   */
  get hasReachedMaster(): boolean {
    return this.passedAt > -Infinity || this.roster.cluster !== "";
  }

  /**
   * Records a successful response. The next call goes to the leader that the response names, or else to the same
   * master.
   */
  answered({ at, headers }: Answer): void {
    this.trouble = "";
    this.#firstFailure = Infinity;
    this.#outageLogged = false;
    this.expired = undefined;
    const leader = leaderIn(headers);
    this.liveness.noteLeader(at, leader);
    this.liveness.prefer(at, this.wires.findIndex((wire) => wire.authority === leader));
  }

  /** Records why a call has failed so far. If `warn` is true, the reason is logged once for each outage. */
  failed(trouble: string, warn: boolean): void {
    this.trouble = trouble;
    this.#firstFailure = Math.min(this.#firstFailure, now());
    if (warn && !this.#outageLogged && now() - this.#firstFailure >= WARN_AFTER_SECONDS) {
      this.#outageLogged = true;
      log(`no master answers (${trouble}); trying again`);
    }
  }

  /** Learns the cluster's members from a master's response, and starts refreshing them in the background. */
  heard(at: number, answer: Answer, sent: number): void {
    this.passedAt = Math.max(this.passedAt, sent);
    this.#learnMembers(at, answer);
    if (this.roster.cluster) {
      this.#refresher.heard();
    }
  }

  #learnMembers(at: number, { headers }: Answer): void {
    this.adopt(updatedRoster(this.roster, headers, this.wires[at]!.address.tls, at < this.#configured));
  }

  /** Replaces the members that were learned from the cluster. The configured addresses are retained. */
  adopt(roster: Roster): void {
    if (roster === this.roster) {
      return;
    }
    this.roster = roster;
    const members = memberAddresses(roster).map((address) => this.#findOrAdd(address));
    for (let i = this.#configured; i < this.wires.length; i++) {
      this.wires[i]!.wantCluster = roster.cluster;
      if (!members.includes(i)) {
        this.wires[i]!.close();
      }
    }
    this.liveness.setMembers(members);
  }

  #findOrAdd(address: Address): number {
    const found = this.wires.findIndex((wire) => wire.address.text === address.text);
    if (found >= 0) {
      return found;
    }
    this.wires.push(new Wire(address, this.proof));
    return this.wires.length - 1;
  }

  /** Probes the preferred master, which updates the members and fails over if that master is gone. */
  async refresh(dormant: boolean): Promise<void> {
    if (this.pid !== process.pid) {
      return; // a copy of the process must not use these connections
    }
    await this.liveness.check(this.liveness.preferred);
    if (dormant) {
      // A client that has long been idle closes its connections, because a master accepts only a limited number.
      this.wires.forEach((wire) => wire.close());
    }
  }

  /** Closes the idle connections, and stops refreshing the members until the next call. */
  close(): void {
    this.#refresher.stop();
    this.wires.forEach((wire) => wire.close());
  }

  /**
   * Returns the error for a call that has timed out. If the call may have taken effect (`maybe`), the error is always
   * NoMaster, because only NoMaster can express that.
   */
  late(why: string, maybe: boolean): NoMaster | Refused {
    return this.expired && !maybe ? this.expired : new NoMaster(`no master has answered in time (${why})`, maybe);
  }

  async #probe(at: number, seconds: number, route: string): Promise<Health> {
    const wire = this.wires[at]!;
    const token = this.proof.token();
    const headers: Record<string, string> = token ? { Authorization: `Bearer ${token}` } : {};
    headers["Taskraft-Route"] = route;
    for (;;) {
      try {
        const what = { method: "GET", path: "/livez", headers, body: undefined, seconds, signal: undefined };
        const answer = await wire.exchange(what);
        if (answer.status >= 500) {
          return "silent"; // a proxy has responded in place of the master
        }
        if (answer.status === 401 && wire.wantCluster) {
          return "silent"; // the learned address has not proved its cluster
        }
        this.#learnMembers(at, answer);
        this.liveness.noteLeader(at, leaderIn(answer.headers));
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

/** Returns the host and port of the leader that a response names, or "". */
function leaderIn(headers: Answer["headers"]): string {
  return String(headers["taskraft-leader"] ?? "").replace(/^\w+:\/\//, "");
}
