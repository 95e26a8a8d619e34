/**
 * Sends a workflow's requests to the masters, other than the recording of steps. These requests pass through
 * `Host.record` like steps, so they also work from isolated threads and processes. The field `ask` of a request is
 * "level", "waits", "inputs" or "blob".
 */

import { NoMaster, NotTrusted, Refused } from "../core/errors.js";
import { lacks, OLDEST_LEVEL, WORKER_LIMITS } from "../core/feature.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { fill } from "../transport/blobs.js";
import type { Masters } from "../transport/masters.js";
import type { CallOptions, RequestOptions } from "../transport/timeouts.js";
import { isTooOld, STATUS_PATH, tooOld } from "../transport/version-check.js";
import { GONE, type Identity } from "./identity.js";

/** How long a feature level that is too low is cached before it is requested again. */
const LEVEL_CACHE_SECONDS = 10;
/** How long a request for tasks waits for the feature level. */
const LEVEL_TIMEOUT_SECONDS = 3;
/** The delay before the next try, after a follower has reported a feature level that is too low. */
const FOLLOWER_RETRY_SECONDS = 0.25;

/**
 * Sends a workflow's requests, and caches the cluster's feature level. A request is retried until a master responds or
 * `signal` is aborted.
 */
export class Requests {
  /** The highest feature level that a master has reported. */
  #level = 0;
  #levelReadAt = -Infinity;
  /** The request for the feature level that `allows` or `allowsNow` has in flight. */
  #refresh: Promise<void> | undefined;
  /** The time at which a request for the feature level was last rejected. */
  #rejectedAt = -Infinity;

  constructor(
    readonly me: Identity,
    readonly signal: AbortSignal,
  ) {}

  /**
   * Waits until the cluster is known to have at least OLDEST_LEVEL. Throws Refused if the leader reports a lower level.
   * A follower's lower level is not trusted, because it may be outdated. If the status request is rejected for another
   * reason, the method returns, and the following request for tasks gets the same error.
   *
   * A worker with limits needs WORKER_LIMITS instead. It must not ask for tasks while the level is unknown, so any
   * rejection is thrown.
   */
  async requireOldestLevel(signal: AbortSignal): Promise<void> {
    const { me } = this;
    const began = now();
    const limit = me.findLimit();
    const level = limit ? WORKER_LIMITS : OLDEST_LEVEL;
    while (this.#level < level && (limit || now() >= this.#rejectedAt + LEVEL_CACHE_SECONDS) && !signal.aborted) {
      const { at } = me.masters;
      let status: Json;
      try {
        status = await this.#readStatus({ patience: LEVEL_TIMEOUT_SECONDS, signal });
      } catch (e) {
        if (isTooOld(e) || (limit && !(e instanceof NoMaster))) {
          throw e;
        }
        if (e instanceof NoMaster) {
          me.silence(e);
        } else {
          this.#rejectedAt = now();
        }
        continue;
      }
      if (this.#level >= level) {
        return;
      }
      const need = limit ? lacks(limit, level) : `this SDK needs level ${level}: run taskraft cluster finalize`;
      const why = `the cluster is at feature level ${status.feature_level ?? 0}, and ${need}`;
      if (status.serving) {
        throw tooOld(why, level);
      }
      if (now() - began > LEVEL_TIMEOUT_SECONDS) {
        me.silence(new NoMaster(`no leader answers, and master ${status.name} reports that ${why}`));
      }
      await pause(FOLLOWER_RETRY_SECONDS, signal);
      if (me.masters.at === at) {
        // The client does not know the leader's address, but another address or route may lead to the leader.
        me.masters.leave(at);
      }
    }
  }

  /**
   * Reports whether the cluster is known to have a feature level. Use it to decide whether to send an optional field.
   * It first asks a master if the cached level is too low and not recent.
   */
  async allows(level: number): Promise<boolean> {
    if (!this.allowsNow(level)) {
      await this.#refresh;
    }
    return this.#level >= level;
  }

  /**
   * Reports whether the cached feature level is at least `level`, without waiting for a master. A stale level is
   * refreshed in the background for later calls.
   */
  allowsNow(level: number): boolean {
    if (this.#level < level && now() >= Math.max(this.#levelReadAt, this.#rejectedAt) + LEVEL_CACHE_SECONDS) {
      this.#refresh ??= this.#refreshLevel();
    }
    return this.#level >= level;
  }

  /** Reads the feature level once. It does not retry, because a request for tasks must not depend on the response. */
  async #refreshLevel(): Promise<void> {
    try {
      await this.#readStatus({ patience: LEVEL_TIMEOUT_SECONDS });
    } catch (e) {
      // An outage is not recorded. The caller's own request fails too, and its retry asks for the level again.
      if (!(e instanceof NoMaster)) {
        this.#rejectedAt = now();
      }
    }
    this.#refresh = undefined;
  }

  /** Returns a master's status, and caches its feature level. */
  async #readStatus(options: CallOptions = {}): Promise<Json> {
    const status = await this.me.masters.get(STATUS_PATH, { signal: this.signal, ...options });
    this.#level = Math.max(this.#level, status.feature_level ?? 0);
    this.#levelReadAt = now();
    return status;
  }

  /**
   * Sends a workflow's request, and returns the response. After an error, the response has the message in `refused`,
   * and `permanent` is true if a retry cannot succeed.
   */
  async send(request: Json): Promise<Json> {
    for (;;) {
      try {
        return await this.#ask(request);
      } catch (e) {
        // A rejection without a reason comes from a proxy, and is temporary unless the request is too large.
        const passes = e instanceof Refused && (e.reason === "TOKEN_EXPIRED" || (!e.reason && e.status !== 413));
        if (passes && !this.signal.aborted) {
          await pause(0.5, this.signal);
          continue;
        }
        if (e instanceof Refused) {
          const permanent = e.reason !== "" && [400, 403, 413, 422].includes(e.status);
          return GONE.has(e.reason) ? { outcome: "STEP_VOID" } : { refused: e.message, permanent };
        }
        if (this.signal.aborted || !(e instanceof NoMaster || e instanceof NotTrusted)) {
          return { refused: `the worker has given up: ${String(e)}` };
        }
        this.me.silence(e);
        await pause(e instanceof NotTrusted ? 1 : 0, this.signal);
      }
    }
  }

  async #ask(request: Json): Promise<Json> {
    const { ask, task, fence, start, resume, level } = request;
    const { me, signal } = this;
    if (ask === "waits") {
      const foreign = me.checkChildren(start ?? []);
      return foreign ? { refused: foreign, permanent: true } : me.ask("waits", { task, fence, start, resume }, { signal });
    }
    if (ask === "inputs" || ask === "blob") {
      return readInput(me.masters, request, { signal });
    }
    if (this.#level < level && now() >= this.#levelReadAt + LEVEL_CACHE_SECONDS) {
      await this.#readStatus();
    }
    return { level: this.#level };
  }
}

/** Answers a workflow's "inputs" or "blob" request, by reading a page of the task's inputs or downloading a blob. */
export function readInput(masters: Masters, { ask, task, children, token, blob, input }: Json, options: RequestOptions): Promise<Json> {
  if (ask === "blob") {
    return fill(masters, task, { result_blob: blob }, "result", options, input);
  }
  const query = new URLSearchParams([["page_size", "1000"], ["page_token", token], ...children.map((id: string) => ["children", id])]);
  return masters.get(`/v1/tasks/${task}/inputs?${query}`, options);
}
