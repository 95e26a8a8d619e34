/** Administers a cluster: its members, leadership, upgrades, retention and security. */

import { boolean, integer, show, text } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import { type Duration, duration } from "../core/durations.js";
import { withWarnings } from "../core/log.js";
import type { LeaderInfoRecord, MemberRecord, StatusRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { checked, named, query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

/** The result of `admin.setRetention`. */
export interface Retention {
  /** The maximum number of records of finished tasks that the cluster retains. */
  retainCount: number;
  /** The number of dead letters that retention deletes because of the new limit. */
  deadLettersDeleted: number;
}

/** The identity and the roles of a client. */
export interface Caller {
  /** The name under which the event log records this client's changes. */
  principal: string;
  /** The client's roles, such as "submit:mail". */
  may: string[];
  /** The name of the client's token, or "" if the client has no token. */
  token: string;
  /** The time at which the client's token expires, or undefined if the token does not expire. */
  expireTime: Date | undefined;
}

/**
 * Administers the cluster and its masters. Use the instance `client.admin`. Read docs/operate/membership.md before you
 * change the members of a cluster.
 */
export class Admin {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /**
   * Returns the status of the master that responds. The status names the leader, if that master knows of a leader.
   *
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async status(options: RequestOptions = {}): Promise<StatusRecord> {
    return toRecord("Status", await this.#masters.get("/v1/cluster/status", checked("admin.status()", options)));
  }

  /**
   * Returns the masters that are members of the cluster.
   *
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async members(options: RequestOptions = {}): Promise<MemberRecord[]> {
    const { members = [] } = await this.#masters.get("/v1/cluster/members", checked("admin.members()", options));
    return members.map((member: Json) => toRecord("Member", member));
  }

  /**
   * Adds a master to the cluster. The master must already be running, with no data, and waiting to join.
   *
   * @param name The name of the new master.
   * @param raft The Raft address of the new master, as host:port.
   * @param options `replace` replaces the member of the same name, whose data is lost (default: false). `timeout` and
   *   `signal` bound the call.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async addMember(name: string, raft: string, options: RequestOptions & { replace?: boolean } = {}): Promise<void> {
    const request = checked("admin.addMember()", options, { replace: boolean });
    await this.#change("POST", "/v1/cluster/members", { name, raft, replace: options.replace }, request);
  }

  /**
   * Removes a master from the cluster.
   *
   * @param name The name of the master.
   * @param options `force` removes the master even while another master is still copying history (default: false).
   *   `timeout` and `signal` bound the call.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async removeMember(name: string, options: RequestOptions & { force?: boolean } = {}): Promise<void> {
    const request = checked("admin.removeMember()", options, { force: boolean });
    await this.#change("DELETE", `/v1/cluster/members/${named(name)}?${options.force ? "force=true" : ""}`, undefined, request);
  }

  /**
   * Transfers the leadership to another master.
   *
   * @param options `to` is the name of the member that takes over (default: the best follower). `timeout` and `signal`
   *   bound the call.
   * @returns The new leader.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async transfer(options: RequestOptions & { to?: string } = {}): Promise<LeaderInfoRecord> {
    const request = checked("admin.transfer()", options, { to: text });
    return toRecord("LeaderInfo", (await this.#change("POST", "/v1/cluster:transfer", { to: options.to }, request)).leader ?? {});
  }

  /**
   * Raises the cluster's feature level after an upgrade. This change cannot be undone.
   *
   * @param level The new feature level.
   * @param options `dryRun` only validates the request (default: false). `timeout` and `signal` bound the call.
   * @returns The feature level after the call.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async finalize(level: number, options: RequestOptions & { dryRun?: boolean } = {}): Promise<number> {
    const request = checked("admin.finalize()", options, { dryRun: boolean });
    return (await this.#change("POST", "/v1/cluster:finalize", { level, validateOnly: options.dryRun }, request)).feature_level;
  }

  /**
   * Prevents the leader from finalizing the current upgrade automatically.
   *
   * @param isHeld Pass false to allow automatic finalization again. Default: true.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async holdUpgrade(isHeld = true, options: RequestOptions = {}): Promise<void> {
    const request = checked("admin.holdUpgrade()", options, {});
    if (!boolean.accepts(isHeld)) {
      throw new TypeError(`admin.holdUpgrade(): got ${show(isHeld)}, want ${boolean.want}`);
    }
    await this.#change("POST", "/v1/cluster:finalize", { hold: isHeld }, request);
  }

  /**
   * Sets how many records of finished tasks the cluster retains.
   *
   * @param count The maximum number of records. 0 restores the default.
   * @param options `dryRun` changes nothing, and only computes `deadLettersDeleted` (default: false). `timeout` and
   *   `signal` bound the call.
   * @returns The limit in effect, and the number of dead letters that the change deletes.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async setRetention(count: number, options: RequestOptions & { dryRun?: boolean } = {}): Promise<Retention> {
    const request = checked("admin.setRetention()", options, { dryRun: boolean });
    const body = { retainCount: String(count), validateOnly: options.dryRun };
    const answer = await this.#change("POST", "/v1/cluster:retention", body, request);
    return { retainCount: Number(answer.retain_count ?? 0), deadLettersDeleted: Number(answer.dead_letters_deleted ?? 0) };
  }

  /**
   * Limits the total size of all large values (blobs) that the cluster stores.
   *
   * @param limit The limit in bytes, at least 32 MiB. 0 restores the default of 2 GiB.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @returns The limit in effect, in bytes.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async setBlobBytes(limit: number, options: RequestOptions = {}): Promise<number> {
    const request = checked("admin.setBlobBytes()", options);
    return Number((await this.#change("POST", "/v1/cluster:retention", { blobBytes: String(limit) }, request)).blob_bytes);
  }

  /**
   * Sets how long the archive retains finished tasks.
   *
   * @param retain Seconds, or text such as "30d". The value "off" deletes the archive.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async setArchive(retain: Duration | "off", options: RequestOptions = {}): Promise<void> {
    const request = checked("admin.setArchive()", options);
    await this.#change("POST", "/v1/cluster:archive", { retain: retain === "off" ? "0s" : duration(retain) }, request);
  }

  /**
   * Resumes the queues, the schedules and the retention that a restore has paused. Requires feature level 8.
   *
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async resumeCluster(options: RequestOptions = {}): Promise<void> {
    await this.#change("POST", "/v1/cluster:resume", {}, checked("admin.resumeCluster()", options));
  }

  /**
   * Makes all masters require TLS, or allows plaintext connections again.
   *
   * @param locked Pass true to require TLS, and false to allow plaintext.
   * @param options `dryRun` only validates the request (default: false). `timeout` and `signal` bound the call.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async setLock(locked: boolean, options: RequestOptions & { dryRun?: boolean } = {}): Promise<void> {
    const request = checked("admin.setLock()", options, { dryRun: boolean });
    if (!boolean.accepts(locked)) {
      // A missing argument would otherwise unlock the cluster.
      throw new TypeError(`admin.setLock(): got ${show(locked)}, want ${boolean.want}`);
    }
    await this.#change("POST", "/v1/cluster:lock", { locked, validateOnly: options.dryRun }, request);
  }

  /**
   * Frees disk space on the master that responds.
   *
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @returns The size of the master's data directory before and after the compaction, in bytes.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async compact(options: RequestOptions = {}): Promise<{ bytesBefore: number; bytesAfter: number }> {
    const sizes = await this.#change("POST", "/v1/cluster:compact", {}, checked("admin.compact()", options));
    return { bytesBefore: Number(sizes.bytes_before ?? 0), bytesAfter: Number(sizes.bytes_after ?? 0) };
  }

  /**
   * Returns the SHA-256 digest of the responding master's state. All masters have the same digest at the same log
   * index.
   *
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @returns The log index, and the digest of the state at that index.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async digest(options: RequestOptions = {}): Promise<{ index: number; sha256: string }> {
    const { index = 0, sha256 } = await this.#masters.get("/v1/cluster/digest", checked("admin.digest()", options));
    return { index: Number(index), sha256 };
  }

  /**
   * Returns the state hash of the master that responds. A hash is cheaper to get than a `digest`.
   *
   * @param options `index` is the log entry after which the state is hashed (default: the master's last entry).
   *   `timeout` and `signal` bound the call.
   * @returns The log index, and the hash of the state at that index.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async hash(options: RequestOptions & { index?: number } = {}): Promise<{ index: number; hash: string }> {
    const request = checked("admin.hash()", options, { index: integer });
    const { index = 0, hash } = await this.#masters.get(`/v1/cluster/hash?${query({ index: options.index ?? 0 })}`, request);
    return { index: Number(index), hash };
  }

  /**
   * Returns this client's identity and roles. The call requires no particular role.
   *
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async whoAmI(options: RequestOptions = {}): Promise<Caller> {
    const { principal = "", may = [], token = "", expire_time } = await this.#masters.get("/v1/whoami", checked("admin.whoAmI()", options));
    return { principal, may, token, expireTime: expire_time && new Date(expire_time) };
  }

  /** Sends an administrative change. Unlike `Masters.change`, it adds no call number for deduplication. */
  async #change(method: string, path: string, body: Json | undefined, request: RequestOptions): Promise<Json> {
    const response = await this.#masters.call(method, path, body, { limit: this.#masters.limit(request), answerTime: 60 });
    return withWarnings(response.json());
  }
}
