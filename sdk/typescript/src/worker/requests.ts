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
import type { Identity } from "./identity.js";
import { GONE } from "./reporter.js";

const RECHECK = 10; // seconds for which an optional feature is taken to be missing

/** Sends requests until a master has answered, or the signal is aborted. */
export class Requests {
  #level = 0; // of the cluster, when it was last asked for
  #asked = -Infinity;

  constructor(
    readonly me: Identity,
    readonly signal: AbortSignal,
  ) {}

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
      this.#level = (await me.masters.get("/v1/cluster/status", { signal })).feature_level ?? 1;
      this.#asked = now();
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
