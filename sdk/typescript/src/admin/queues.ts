/** Reads the counters of queues, and changes their settings. */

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

/** A rate limit on the attempts that start in a queue. */
export interface RateLimit {
  /** The number of attempts that may start in each `period`, from 1 to 1,000,000. */
  tokens: number;
  /** The period of the rate limit, as seconds or as text such as "1m", from 1 ms to 24 h. */
  period: Duration;
  /** The maximum number of attempts that may start together. Default: 1. */
  burst?: number;
}

/** The more convenient types that some queue settings accept in addition to the types of their record. */
interface ConvenientSettings {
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

/** The queue settings to change. An omitted setting stays unchanged, and null resets a setting to its default. */
export type QueueSettings = {
  [Name in keyof QueueSettingsRecord]?:
    | QueueSettingsRecord[Name]
    | (Name extends keyof ConvenientSettings ? ConvenientSettings[Name] : never)
    | null;
};

/** Selects the statistics of `queues.kinds()`. */
export interface KindOptions extends RequestOptions {
  /** The queue to report on. Default: all queues that you have permission to watch. */
  queue?: string | undefined;
  /** How far back the statistics reach, as seconds or as text, from a minute to an hour. Default: an hour. */
  window?: Duration | undefined;
  /** If true, any master responds from its own state, which may lag. By default, the leader responds. */
  stale?: boolean | undefined;
}

const KINDS = { queue: anyText, window: anyDuration, stale: boolean };

const convert = (json: Json): QueueRecord => toRecord("Queue", json);

/** Inspects, configures, pauses and deletes queues. Use the instance `client.queues`. */
export class Queues {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /**
   * Yields all queues.
   *
   * @param options `limit` is the maximum number of items (default: no limit), and `stale` lets any master respond.
   *   `timeout` bounds the request for each page, and `signal` aborts the iteration.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  list(options: ListOptions = {}): AsyncGenerator<QueueRecord, void, void> {
    return list(this.#masters, { where: "queues.list()", path: "/v1/queues", field: "queues", convert }, options);
  }

  /**
   * Returns a queue's settings and the number of its tasks in each state.
   *
   * @param name The name of the queue.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async get(name: string, options: RequestOptions = {}): Promise<QueueRecord> {
    return convert(await this.#masters.get(`/v1/queues/${named(name)}`, checked("queues.get()", options)));
  }

  /**
   * Returns the run time, rate, failures and latency of each task kind. The kind with the most run time comes first.
   *
   * @param options Selects the queue (default: all queues) and the time window (default: an hour).
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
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

  /**
   * Changes a queue's settings, and creates the queue if it does not exist.
   *
   * @param name The name of the queue.
   * @param settings The settings to change. null resets a setting to its default.
   * @param options `dryRun` changes nothing, and only computes `deadLettersDeleted` (default: false). `timeout` and
   *   `signal` bound the call.
   * @returns The updated queue.
   * @throws `TypeError` if a setting is unknown.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async update(name: string, settings: QueueSettings, options: RequestOptions & { dryRun?: boolean } = {}): Promise<QueueRecord> {
    const request = checked("queues.update()", options, { dryRun: boolean });
    const changed = fromRecord("QueueSettings", settings);
    if (typeof changed.ordered === "boolean") {
      changed.ordered = changed.ordered ? "on" : "off";
    }
    const mask = query({ update_mask: Object.keys(changed).join(","), ...(options.dryRun ? { validate_only: "true" } : {}) });
    return convert(await this.#masters.change("PATCH", `/v1/queues/${named(name)}?${mask}`, changed, request));
  }

  /**
   * Stops assigning the tasks of a queue to workers. Running tasks continue.
   *
   * @param name The name of the queue.
   * @param options `until` is the time at which the queue resumes (default: when `resume` is called). `timeout` and
   *   `signal` bound the call.
   * @returns The updated queue.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async pause(name: string, options: RequestOptions & { until?: Date } = {}): Promise<QueueRecord> {
    const request = checked("queues.pause()", options, PAUSE);
    const body = { until: converted(options, PAUSE).until?.toISOString() };
    return convert(await this.#masters.change("POST", `/v1/queues/${named(name)}:pause`, body, request));
  }

  /**
   * Resumes a paused queue. It also lifts the holds that handlers have placed with `Snooze`.
   *
   * @param name The name of the queue.
   * @param options `dryRun` changes nothing, and only computes `deadLettersDeleted` (default: false). `timeout` and
   *   `signal` bound the call.
   * @returns The updated queue.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async resume(name: string, options: RequestOptions & { dryRun?: boolean } = {}): Promise<QueueRecord> {
    const request = checked("queues.resume()", options, { dryRun: boolean });
    const body = options.dryRun ? { validateOnly: true } : {};
    return convert(await this.#masters.change("POST", `/v1/queues/${named(name)}:resume`, body, request));
  }

  /**
   * Cancels all waiting tasks of a queue.
   *
   * @param name The name of the queue.
   * @param options `running` cancels the running tasks too, and `dryRun` only counts the tasks (both default to false).
   *   `timeout` and `signal` bound the call.
   * @returns The number of tasks, and the id of the bulk operation.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async purge(name: string, options: RequestOptions & { running?: boolean; dryRun?: boolean } = {}): Promise<Cancellation> {
    const request = checked("queues.purge()", options, { running: boolean, dryRun: boolean });
    const body = { running: options.running, validateOnly: options.dryRun };
    const { count = 0, sweep = 0 } = await this.#masters.change("POST", `/v1/queues/${named(name)}:purge`, body, request);
    return { count: Number(count), sweep: Number(sweep) };
  }

  /**
   * Deletes a queue. The masters reject the call while the queue has unfinished tasks, or a schedule submits to the
   * queue.
   *
   * @param name The name of the queue.
   * @param options `records` also deletes the records of the queue's finished tasks (default: false). `timeout` and
   *   `signal` bound the call.
   * @returns The number of deleted task records.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async delete(name: string, options: RequestOptions & { records?: boolean } = {}): Promise<number> {
    const request = checked("queues.delete()", options, { records: boolean });
    const records = options.records ?? false;
    const answer = await this.#masters.change("DELETE", `/v1/queues/${named(name)}?records=${records}`, undefined, request);
    return Number(answer.records ?? 0);
  }
}
