/**
 * What a workflow asks the masters besides recording steps. These requests travel through Host.record like steps, so
 * they work from threads and processes. The `ask` of each is "level", "waits", "inputs" or "blob".
 */

import { NoMaster, NotTrusted, Refused } from "../core/errors.js";
import { OLDEST_LEVEL } from "../core/feature.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { fill } from "../transport/blobs.js";
import type { Masters } from "../transport/masters.js";
import type { CallOptions, RequestOptions } from "../transport/timeouts.js";
import { isTooOld, STATUS_PATH, tooOld } from "../transport/version-check.js";
import { GONE, type Identity } from "./identity.js";

const RECHECK = 10; // seconds for which an optional feature is taken to be missing
const PATIENCE = 3; // seconds for which a request for tasks waits for the feature level
const FOLLOWER_PAUSE = 0.25; // seconds after a follower has reported a level that is too low

/** Sends requests until a master has answered, or the signal is aborted. */
export class Requests {
  #level = 0; // of the cluster, when it was last asked for
  #asked = -Infinity;
  #refresh: Promise<void> | undefined; // the request of `allows` that is under way
  #refused = -Infinity; // when such a request was last rejected

  constructor(
    readonly me: Identity,
    readonly signal: AbortSignal,
  ) {}

  /**
   * Waits until the cluster is known to have OLDEST_LEVEL, and throws Refused if the leader says that it has not. A
   * follower's level may be outdated. After any other rejection it returns, and the request for tasks meets that error.
   */
  async requireOldestLevel(signal: AbortSignal): Promise<void> {
    const { me } = this;
    const began = now();
    while (this.#level < OLDEST_LEVEL && now() >= this.#refused + RECHECK && !signal.aborted) {
      const { at } = me.masters;
      let status: Json;
      try {
        status = await this.#readStatus({ patience: PATIENCE, signal });
      } catch (e) {
        if (isTooOld(e)) {
          throw e;
        }
        if (e instanceof NoMaster) {
          me.silence(e);
        } else {
          this.#refused = now();
        }
        continue;
      }
      if (this.#level >= OLDEST_LEVEL) {
        return;
      }
      const why = `the cluster is at feature level ${status.feature_level ?? 0}, and this SDK needs level ${OLDEST_LEVEL}: run taskraft cluster finalize`;
      if (status.serving) {
        throw tooOld(why);
      }
      if (now() - began > PATIENCE) {
        me.silence(new NoMaster(`no leader answers, and master ${status.name} reports that ${why}`));
      }
      await pause(FOLLOWER_PAUSE, signal);
      if (me.masters.at === at) {
        me.masters.leave(at); // the client does not know the leader's address, but another address or route may lead there
      }
    }
  }

  /**
   * Reports whether the cluster is known to have a feature level, for a field that can be left out. It asks first if the
   * last answer is too low and not recent.
   */
  async allows(level: number): Promise<boolean> {
    if (!this.allowsNow(level)) {
      await this.#refresh;
    }
    return this.#level >= level;
  }

  /** Is `allows` for a caller that must not wait. It asks in the background, for later calls. */
  allowsNow(level: number): boolean {
    if (this.#level < level && now() >= Math.max(this.#asked, this.#refused) + RECHECK) {
      this.#refresh ??= this.#refreshLevel();
    }
    return this.#level >= level;
  }

  /** Reads the level once. It does not retry, because a request for tasks must not depend on the answer. */
  async #refreshLevel(): Promise<void> {
    try {
      await this.#readStatus({ patience: PATIENCE });
    } catch (e) {
      // Without a master, the caller's own request fails too, and its retry asks again.
      if (!(e instanceof NoMaster)) {
        this.#refused = now();
      }
    }
    this.#refresh = undefined;
  }

  /** Returns a master's status, and notes its feature level. */
  async #readStatus(options: CallOptions = {}): Promise<Json> {
    const status = await this.me.masters.get(STATUS_PATH, { signal: this.signal, ...options });
    this.#level = Math.max(this.#level, status.feature_level ?? 0);
    this.#asked = now();
    return status;
  }

  /** Returns the answer. For an error, it has `refused` and `permanent`. */
  async send(request: Json): Promise<Json> {
    for (;;) {
      try {
        return await this.#ask(request);
      } catch (e) {
        const passes = e instanceof Refused && (e.reason === "TOKEN_EXPIRED" || (!e.reason && e.status !== 413)); // no reason: a proxy's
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
    if (this.#level < level && now() >= this.#asked + RECHECK) {
      await this.#readStatus();
    }
    return { level: this.#level };
  }
}

/** Answers the requests "inputs" and "blob". */
export function readInput(masters: Masters, { ask, task, children, token, blob, input }: Json, options: RequestOptions): Promise<Json> {
  if (ask === "blob") {
    return fill(masters, task, { result_blob: blob }, "result", options, input);
  }
  const query = new URLSearchParams([["page_size", "1000"], ["page_token", token], ...children.map((id: string) => ["children", id])]);
  return masters.get(`/v1/tasks/${task}/inputs?${query}`, options);
}
