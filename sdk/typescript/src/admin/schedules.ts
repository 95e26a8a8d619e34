/** Cron schedules. The client's `schedule`, `trigger` and `unschedule` create, run and delete them. */

import { anyDate, converted, integer } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import type { ScheduleRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { Submitted } from "../tasks/submitted.js";
import { checked, list, type ListOptions, named, query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

const PERIOD = { start: anyDate, end: anyDate };

const convert = (json: Json): ScheduleRecord => toRecord("Schedule", json);

/** `client.schedules`. */
export class Schedules {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /** Yields all schedules, each with its next fire time. */
  list(options: ListOptions = {}): AsyncGenerator<ScheduleRecord, void, void> {
    return list(this.#masters, { where: "schedules.list()", path: "/v1/schedules", field: "schedules", convert }, options);
  }

  /** Returns a schedule with its `next` fire times: 5 by default, at most 100. It includes the history and the active runs. */
  async get(name: string, options: RequestOptions & { next?: number } = {}): Promise<ScheduleRecord> {
    const request = checked("schedules.get()", options, { next: integer });
    return convert(await this.#masters.get(`/v1/schedules/${named(name)}?${query({ next: options.next })}`, request));
  }

  /**
   * Submits a task for each fire time from `start` until before `end`, up to 1,000, and returns them oldest first. They
   * run one after another, unless the overlap policy is "allow".
   */
  async backfill(name: string, options: RequestOptions & { start: Date; end: Date }): Promise<{ fireTime: Date; task: Submitted<unknown> }[]> {
    const request = checked("schedules.backfill()", options, PERIOD);
    const { start, end } = converted(options, PERIOD);
    const body = { startTime: start?.toISOString(), endTime: end?.toISOString() };
    const { fire_times: times = [], tasks = [] } = await this.#masters.change("POST", `/v1/schedules/${named(name)}:backfill`, body, request);
    return times.map((at: string, i: number) => ({ fireTime: new Date(at), task: new Submitted(this.#masters, Number(tasks[i])) }));
  }

  /** Stops a schedule from firing. Tasks already submitted continue. */
  async pause(name: string, options: RequestOptions = {}): Promise<ScheduleRecord> {
    const request = checked("schedules.pause()", options);
    return convert(await this.#masters.change("POST", `/v1/schedules/${named(name)}:pause`, {}, request));
  }

  /** Resumes a schedule from the current time. */
  async resume(name: string, options: RequestOptions = {}): Promise<ScheduleRecord> {
    const request = checked("schedules.resume()", options);
    return convert(await this.#masters.change("POST", `/v1/schedules/${named(name)}:resume`, {}, request));
  }
}
