/** One task for every worker that matches. */

import * as is from "../core/checks.js";
import { inline } from "../core/size-limits.js";
import { decodeContent, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { fill } from "../transport/blobs.js";
import type { Masters } from "../transport/masters.js";
import { bounds, REQUEST, type RequestOptions } from "../transport/timeouts.js";
import { type Duration, duration } from "./call.js";
import { Submitted, type Waiting } from "./submitted.js";

/** Which workers a broadcast goes to, and when it has succeeded. */
export interface BroadcastOptions extends RequestOptions {
  /** Labels that a worker must have; without any it goes to all. */
  workers?: Readonly<Record<string, string>>;
  /** It succeeds when so many workers have acknowledged it; 0: all of them. */
  acks?: number;
  deadline?: Duration;
  /** It goes to workers that come later, too. */
  lateJoiners?: boolean;
}

/** @internal */
export const BROADCAST: is.Shape<BroadcastOptions> = {
  ...REQUEST,
  workers: is.anyLabels,
  acks: is.anyInteger,
  deadline: is.anyDuration,
  lateJoiners: is.boolean,
};

/** One worker's part of a broadcast. `state` is "TARGET_ACKED" once it has a value. */
export interface Target<Result> {
  readonly worker: string;
  readonly state: string;
  readonly value: Result | undefined;
  readonly error: string;
}

/** A broadcast that the masters have accepted. */
export class Broadcast<Result> {
  readonly #masters: Masters;
  #keys: Keys | undefined;

  constructor(
    masters: Masters,
    readonly id: number,
  ) {
    this.#masters = masters;
  }

  /** @internal Sets the keys that decrypt the answers. */
  withKeys(keys: Keys | undefined): this {
    this.#keys = keys;
    return this;
  }

  /** Returns the workers that it goes to, with their answers so far. */
  async targets(options?: RequestOptions): Promise<Target<Result>[]> {
    const limit = this.#masters.limit(bounds("targets()", options));
    const found: Target<Result>[] = [];
    let token = "";
    do {
      const query = new URLSearchParams({ page_size: "1000", page_token: token });
      const page = await this.#masters.get(`/v1/broadcasts/${this.id}?${query}`, { limit });
      for (const target of page.targets ?? []) {
        await fill(this.#masters, target.task, target, "result", { limit });
        found.push(toTarget<Result>(target, page.task?.spec ?? {}, this.#keys));
      }
      token = page.next_page_token ?? "";
    } while (token);
    return found;
  }

  /** Waits for its end. Throws TaskDead if too few workers have acknowledged it. */
  async answers(options?: Waiting): Promise<Target<Result>[]> {
    await new Submitted(this.#masters, this.id).result(options);
    return this.targets({ signal: options?.signal });
  }
}

function toTarget<Result>(t: Json, spec: Json, keys: Keys | undefined): Target<Result> {
  const acked = t.state === "TARGET_ACKED";
  const result = { data: acked ? inline(t, "result") : undefined, type: t.result_content_type };
  const content = acked && keys ? keys.open("result", spec, result) : result;
  const value = acked ? (decodeContent(content) as Result) : undefined;
  return { worker: t.worker_id, state: t.state, value, error: t.error ?? "" };
}

/** @internal Returns the part of a task that makes it a broadcast. */
export function toBroadcast(options: BroadcastOptions): Json {
  const { workers = {}, acks = 0, deadline, lateJoiners } = is.converted(options, BROADCAST);
  is.requireWritable({ workers, acks, deadline, lateJoiners }, BROADCAST);
  return {
    selector: workers,
    require: acks,
    ...(deadline !== undefined && { deadline: duration(deadline) }),
    ...(lateJoiners && { lateJoiners }),
  };
}
