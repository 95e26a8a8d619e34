/** Queues: their counters and settings. */

import { anyDate, anyDuration, anyText, boolean, converted } from "../core/checks.js";
import { fromRecord, toRecord } from "../core/convert.js";
import { type Duration, duration } from "../core/durations.js";
import type { KindReportRecord, QueueRecord, QueueSettingsRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { checked, list, type ListOptions, named, query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";
import type { Cancellation } from "./tasks.js";

const PAUSE = { until: anyDate };

/** A rate limit: `tokens` attempts start in each `period`, and at most `burst` together. */
export interface RateLimit {
  tokens: number;
  period: Duration;
  burst?: number;
}

interface Friendlier {
  timeout: Duration;
  retain: Duration;
  retainDead: Duration;
  idempotencyWindow: Duration;
  stopGrace: Duration;
  ageing: Duration;
  backoff: { base?: Duration | undefined; max?: Duration | undefined };
  rate: RateLimit;
  ratePerKey: RateLimit;
  ordered: boolean | "strict";
  archive: "all" | "failed" | "none";
}

/** Settings to change. null resets one to its default. */
export type QueueSettings = {
  [Name in keyof QueueSettingsRecord]?:
    | QueueSettingsRecord[Name]
    | (Name extends keyof Friendlier ? Friendlier[Name] : never)
    | null;
};

/** Selects the statistics of `queues.kinds()`. */
export interface KindOptions extends RequestOptions {
  /** Default: all queues that you may watch. */
  queue?: string | undefined;
  /** How far back to look, from a minute to an hour. Default: an hour. */
  window?: Duration | undefined;
  /** true: any master responds from its own state, which may lag. Default: the leader responds. */
  stale?: boolean | undefined;
}

const KINDS = { queue: anyText, window: anyDuration, stale: boolean };

const convert = (json: Json): QueueRecord => toRecord("Queue", json);

/** `client.queues`. */
export class Queues {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /** Yields all queues. */
  list(options: ListOptions = {}): AsyncGenerator<QueueRecord, void, void> {
    return list(this.#masters, { where: "queues.list()", path: "/v1/queues", field: "queues", convert }, options);
  }

  /** Returns a queue's settings and the number of its tasks in each state. */
  async get(name: string, options: RequestOptions = {}): Promise<QueueRecord> {
    return convert(await this.#masters.get(`/v1/queues/${named(name)}`, checked("queues.get()", options)));
  }

  /** Returns the run time, rate, failures and latency of each kind, the most run time first. */
  async kinds(options: KindOptions = {}): Promise<KindReportRecord> {
    const request = checked("queues.kinds()", options, KINDS);
    const { queue, window, stale } = converted(options, KINDS);
    const parameters = {
      queue,
      window: window === undefined ? undefined : duration(window),
      consistency: stale ? "stale" : "linearizable",
    };
    return toRecord("KindReport", await this.#masters.get(`/v1/kinds?${query(parameters)}`, request));
  }

  /** Changes the given settings, and creates the queue if it does not exist. `dryRun` only counts `deadLettersDeleted`. */
  async update(name: string, settings: QueueSettings, options: RequestOptions & { dryRun?: boolean } = {}): Promise<QueueRecord> {
    const request = checked("queues.update()", options, { dryRun: boolean });
    const changed = fromRecord("QueueSettings", settings);
    if (typeof changed.ordered === "boolean") {
      changed.ordered = changed.ordered ? "on" : "off";
    }
    const mask = query({ update_mask: Object.keys(changed).join(","), ...(options.dryRun ? { validate_only: "true" } : {}) });
    return convert(await this.#masters.change("PATCH", `/v1/queues/${named(name)}?${mask}`, changed, request));
  }

  /** Stops assigning the queue's tasks, until the given time or until it is resumed. Running tasks continue. */
  async pause(name: string, options: RequestOptions & { until?: Date } = {}): Promise<QueueRecord> {
    const request = checked("queues.pause()", options, PAUSE);
    const body = { until: converted(options, PAUSE).until?.toISOString() };
    return convert(await this.#masters.change("POST", `/v1/queues/${named(name)}:pause`, body, request));
  }

  /** Resumes a paused queue, and ends the holds of handlers. `dryRun` only counts `deadLettersDeleted`. */
  async resume(name: string, options: RequestOptions & { dryRun?: boolean } = {}): Promise<QueueRecord> {
    const request = checked("queues.resume()", options, { dryRun: boolean });
    const body = options.dryRun ? { validateOnly: true } : {};
    return convert(await this.#masters.change("POST", `/v1/queues/${named(name)}:resume`, body, request));
  }

  /** Cancels the queue's waiting tasks, and with `running` the running tasks too. `dryRun` only counts them. */
  async purge(name: string, options: RequestOptions & { running?: boolean; dryRun?: boolean } = {}): Promise<Cancellation> {
    const request = checked("queues.purge()", options, { running: boolean, dryRun: boolean });
    const body = { running: options.running, validateOnly: options.dryRun };
    const { count = 0, sweep = 0 } = await this.#masters.change("POST", `/v1/queues/${named(name)}:purge`, body, request);
    return { count: Number(count), sweep: Number(sweep) };
  }

  /** Deletes a queue without unfinished tasks. `records` deletes its task records too; their number is returned. */
  async delete(name: string, options: RequestOptions & { records?: boolean } = {}): Promise<number> {
    const request = checked("queues.delete()", options, { records: boolean });
    const records = options.records ?? false;
    const answer = await this.#masters.change("DELETE", `/v1/queues/${named(name)}?records=${records}`, undefined, request);
    return Number(answer.records ?? 0);
  }
}
