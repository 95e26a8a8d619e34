/** The masters of a cluster. */

import { boolean, integer, show, text } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import { type Duration, duration } from "../core/durations.js";
import { withWarnings } from "../core/log.js";
import type { LeaderInfoRecord, MemberRecord, StatusRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { checked, named, query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

/** The effect of a limit on finished records. */
export interface Retention {
  /** The limit in effect. */
  retainCount: number;
  /** How many dead letters retention deletes because of the change. */
  deadLettersDeleted: number;
}

/** The identity and the roles of a client. */
export interface Caller {
  /** The name that events record for its changes. */
  principal: string;
  /** Roles, such as "submit:mail". */
  may: string[];
  /** The token's name, or "" without a token. */
  token: string;
  expireTime: Date | undefined;
}

/** `client.admin`. See docs/operate/membership.md before you change a cluster. */
export class Admin {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /** Returns the status of the master that answers, with the leader that it knows. */
  async status(options: RequestOptions = {}): Promise<StatusRecord> {
    return toRecord("Status", await this.#masters.get("/v1/cluster/status", checked("admin.status()", options)));
  }

  async members(options: RequestOptions = {}): Promise<MemberRecord[]> {
    const { members = [] } = await this.#masters.get("/v1/cluster/members", checked("admin.members()", options));
    return members.map((member: Json) => toRecord("Member", member));
  }

  /** Adds the master that waits at a Raft address. `replace` is for a member whose data is lost. */
  async addMember(name: string, raft: string, options: RequestOptions & { replace?: boolean } = {}): Promise<void> {
    const request = checked("admin.addMember()", options, { replace: boolean });
    await this.#change("POST", "/v1/cluster/members", { name, raft, replace: options.replace }, request);
  }

  /** Removes a master. `force` removes it even while another master is still copying history. */
  async removeMember(name: string, options: RequestOptions & { force?: boolean } = {}): Promise<void> {
    const request = checked("admin.removeMember()", options, { force: boolean });
    await this.#change("DELETE", `/v1/cluster/members/${named(name)}?${options.force ? "force=true" : ""}`, undefined, request);
  }

  /** Transfers the leadership to the member `to`, or to the best follower, and returns the new leader. */
  async transfer(options: RequestOptions & { to?: string } = {}): Promise<LeaderInfoRecord> {
    const request = checked("admin.transfer()", options, { to: text });
    return toRecord("LeaderInfo", (await this.#change("POST", "/v1/cluster:transfer", { to: options.to }, request)).leader ?? {});
  }

  /** Raises the feature level after an upgrade, which cannot be undone. Returns the level after the call. */
  async finalize(level: number, options: RequestOptions & { dryRun?: boolean } = {}): Promise<number> {
    const request = checked("admin.finalize()", options, { dryRun: boolean });
    return (await this.#change("POST", "/v1/cluster:finalize", { level, validateOnly: options.dryRun }, request)).feature_level;
  }

  /** Keeps the leader from finalizing the current upgrade by itself. `false` allows that again. */
  async holdUpgrade(isHeld = true, options: RequestOptions = {}): Promise<void> {
    const request = checked("admin.holdUpgrade()", options, {});
    if (!boolean.accepts(isHeld)) {
      throw new TypeError(`admin.holdUpgrade(): got ${show(isHeld)}, want ${boolean.want}`);
    }
    await this.#change("POST", "/v1/cluster:finalize", { hold: isHeld }, request);
  }

  /** Sets how many records of finished tasks the cluster keeps. 0 restores the default. `dryRun` only counts `deadLettersDeleted`. */
  async setRetention(count: number, options: RequestOptions & { dryRun?: boolean } = {}): Promise<Retention> {
    const request = checked("admin.setRetention()", options, { dryRun: boolean });
    const body = { retainCount: String(count), validateOnly: options.dryRun };
    const answer = await this.#change("POST", "/v1/cluster:retention", body, request);
    return { retainCount: Number(answer.retain_count ?? 0), deadLettersDeleted: Number(answer.dead_letters_deleted ?? 0) };
  }

  /** Limits the bytes of all large values, and returns the limit in effect. 0 is the default. */
  async setBlobBytes(limit: number, options: RequestOptions = {}): Promise<number> {
    const request = checked("admin.setBlobBytes()", options);
    return Number((await this.#change("POST", "/v1/cluster:retention", { blobBytes: String(limit) }, request)).blob_bytes);
  }

  /** Sets how long the archive keeps finished tasks, such as "30d". "off" deletes the archive. */
  async setArchive(retain: Duration | "off", options: RequestOptions = {}): Promise<void> {
    const request = checked("admin.setArchive()", options);
    await this.#change("POST", "/v1/cluster:archive", { retain: retain === "off" ? "0s" : duration(retain) }, request);
  }

  /** Ends the pauses of queues, schedules and retention that a restore has added. Needs feature level 8. */
  async resumeCluster(options: RequestOptions = {}): Promise<void> {
    await this.#change("POST", "/v1/cluster:resume", {}, checked("admin.resumeCluster()", options));
  }

  /** Makes all masters require TLS, or allows plaintext again. */
  async setLock(locked: boolean, options: RequestOptions & { dryRun?: boolean } = {}): Promise<void> {
    const request = checked("admin.setLock()", options, { dryRun: boolean });
    if (!boolean.accepts(locked)) {
      throw new TypeError(`admin.setLock(): got ${show(locked)}, want ${boolean.want}`); // a missing value would unlock
    }
    await this.#change("POST", "/v1/cluster:lock", { locked, validateOnly: options.dryRun }, request);
  }

  /** Frees disk space on the master that answers, and returns the sizes of its data directory. */
  async compact(options: RequestOptions = {}): Promise<{ bytesBefore: number; bytesAfter: number }> {
    const sizes = await this.#change("POST", "/v1/cluster:compact", {}, checked("admin.compact()", options));
    return { bytesBefore: Number(sizes.bytes_before ?? 0), bytesAfter: Number(sizes.bytes_after ?? 0) };
  }

  /** Returns the SHA-256 of the state of the master that answers. Digests at the same log index are equal. */
  async digest(options: RequestOptions = {}): Promise<{ index: number; sha256: string }> {
    const { index = 0, sha256 } = await this.#masters.get("/v1/cluster/digest", checked("admin.digest()", options));
    return { index: Number(index), sha256 };
  }

  /** Returns the state hash of the master that answers, after the log entry `index` or its last one. It is cheaper than a digest. */
  async hash(options: RequestOptions & { index?: number } = {}): Promise<{ index: number; hash: string }> {
    const request = checked("admin.hash()", options, { index: integer });
    const { index = 0, hash } = await this.#masters.get(`/v1/cluster/hash?${query({ index: options.index ?? 0 })}`, request);
    return { index: Number(index), hash };
  }

  /** Returns this client's identity and roles. Any token may call it. */
  async whoAmI(options: RequestOptions = {}): Promise<Caller> {
    const { principal = "", may = [], token = "", expire_time } = await this.#masters.get("/v1/whoami", checked("admin.whoAmI()", options));
    return { principal, may, token, expireTime: expire_time && new Date(expire_time) };
  }

  /** These requests have no call number. */
  async #change(method: string, path: string, body: Json | undefined, request: RequestOptions): Promise<Json> {
    const response = await this.#masters.call(method, path, body, { limit: this.#masters.limit(request), answerTime: 60 });
    return withWarnings(response.json());
  }
}
