/**
 * What a workflow asks the masters besides recording steps. These requests travel through Host.record like steps, so
 * they work from threads and processes. The `ask` of each is "level", "waits", "inputs" or "blob".
 */

import { NoMaster, NotTrusted, Refused } from "../core/errors.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { fill } from "../transport/blobs.js";
import type { RequestOptions } from "../transport/limit.js";
import type { Masters } from "../transport/masters.js";
import { GONE, type Identity } from "./identity.js";

const RECHECK = 10; // seconds for which an optional feature is taken to be missing
const PATIENCE = 3; // seconds for which a report waits for the feature level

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

  /** Reads the level once. It does not retry, because a report must not depend on the answer. */
  async #refreshLevel(): Promise<void> {
    try {
      await this.#readLevel({ patience: PATIENCE });
    } catch (e) {
      // Without a master, the caller's own request fails too, and its retry asks again.
      if (!(e instanceof NoMaster)) {
        this.#refused = now();
      }
    }
    this.#refresh = undefined;
  }

  async #readLevel(options: { patience?: number } = {}): Promise<void> {
    const status = await this.me.masters.get("/v1/cluster/status", { ...options, signal: this.signal });
    this.#level = Math.max(this.#level, status.feature_level ?? 1);
    this.#asked = now();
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
    const { ask, task, fence, start, resume, level, optional } = request;
    const { me, signal } = this;
    if (ask === "waits") {
      const foreign = me.checkChildren(start ?? []);
      return foreign ? { refused: foreign, permanent: true } : me.ask("waits", { task, fence, start, resume }, { signal });
    }
    if (ask === "inputs" || ask === "blob") {
      return readInput(me.masters, request, { signal });
    }
    if (this.#level < level && !(optional && now() < this.#asked + RECHECK)) {
      await this.#readLevel();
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
