/** A client's connections, its client id and its view of the masters. */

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

const WARN_AFTER = 3; // seconds without a master; an election takes less

/** What a client has in one process: a copy of the process must share no connection and no client id. */
export class Local {
  readonly pid = process.pid;
  /** Learned members are appended, so that an index stays valid. */
  readonly wires: Wire[];
  roster = NO_ROSTER;
  readonly #configured: number;
  readonly #refresher = new Refresher(this);
  readonly liveness: Liveness;
  readonly versionCheck = new VersionCheck();
  numbers = new Numbers();
  /** Each address with the reason why it has failed, until a master answers again. */
  trouble = "";
  /** The last answer, if that was TOKEN_EXPIRED and the token file may get a new JWT. */
  expired: Refused | undefined;
  #firstFailure = Infinity; // since the last answer
  #outageLogged = false;
  /** When the latest request that a master has answered was sent. */
  passedAt = -Infinity;

  constructor(
    addresses: Address[],
    readonly proof: Proof,
  ) {
    this.#configured = addresses.length;
    this.wires = addresses.map((address) => new Wire(address, proof));
    this.liveness = new Liveness(addresses.length, (at, seconds, route) => this.#probe(at, seconds, route));
  }

  /** Whether a master has ever answered this client, also before the process was copied. Its addresses are then right. */
  get hasReachedMaster(): boolean {
    return this.passedAt > -Infinity || this.roster.cluster !== "";
  }

  /** Notes a successful answer. The next call goes to the leader that it names, or else to the same master. */
  answered({ at, headers }: Answer): void {
    this.trouble = "";
    this.#firstFailure = Infinity;
    this.#outageLogged = false;
    this.expired = undefined;
    const leader = leaderIn(headers);
    this.liveness.noteLeader(at, leader);
    this.liveness.prefer(at, this.wires.findIndex((wire) => wire.authority === leader));
  }

  /** Notes why a call has failed so far. With `warn` it logs that, once for each outage. */
  failed(trouble: string, warn: boolean): void {
    this.trouble = trouble;
    this.#firstFailure = Math.min(this.#firstFailure, now());
    if (warn && !this.#outageLogged && now() - this.#firstFailure >= WARN_AFTER) {
      this.#outageLogged = true;
      log(`no master answers (${trouble}); trying again`);
    }
  }

  /** Learns the members from a master's response to a call, and keeps them up to date from then on. */
  heard(at: number, answer: Answer, sent: number): void {
    this.passedAt = Math.max(this.passedAt, sent);
    this.#learn(at, answer);
    if (this.roster.cluster) {
      this.#refresher.heard();
    }
  }

  #learn(at: number, { headers }: Answer): void {
    this.adopt(updatedRoster(this.roster, headers, this.wires[at]!.address.tls, at < this.#configured));
  }

  /** Replaces the learned members. The configured addresses stay. */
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

  /** Asks for the members, and leaves a master that is gone. */
  async refresh(dormant: boolean): Promise<void> {
    if (this.pid !== process.pid) {
      return; // a copy of the process must not use these connections
    }
    await this.liveness.check(this.liveness.preferred);
    if (dormant) {
      this.wires.forEach((wire) => wire.close()); // a master takes only so many connections
    }
  }

  /** Closes the idle connections, and stops asking for the members until the next call. */
  close(): void {
    this.#refresher.stop();
    this.wires.forEach((wire) => wire.close());
  }

  /** Returns the error of a call whose time is over. Only NoMaster can tell that it may have taken effect. */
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
          return "silent"; // a proxy answers in its place
        }
        if (answer.status === 401 && wire.wantCluster) {
          return "silent"; // a learned address has not shown its cluster
        }
        this.#learn(at, answer);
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
