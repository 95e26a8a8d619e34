/** Lists, backfills, pauses and resumes cron schedules. */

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

/**
 * Inspects and controls existing cron schedules. Use the instance `client.schedules`. To create, run or delete a
 * schedule, use `client.schedule`, `client.trigger` or `client.unschedule`.
 */
export class Schedules {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /**
   * Yields all schedules, each with its next fire time.
   *
   * @param options `limit` is the maximum number of items (default: no limit), and `stale` lets any master respond.
   *   `timeout` bounds the request for each page, and `signal` aborts the iteration.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  list(options: ListOptions = {}): AsyncGenerator<ScheduleRecord, void, void> {
    return list(this.#masters, { where: "schedules.list()", path: "/v1/schedules", field: "schedules", convert }, options);
  }

  /**
   * Returns a schedule with its next fire times, its history and its active runs.
   *
   * @param name The name of the schedule.
   * @param options `next` is the number of fire times to return (default: 5, at most 100). `timeout` and `signal` bound
   *   the call.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async get(name: string, options: RequestOptions & { next?: number } = {}): Promise<ScheduleRecord> {
    const request = checked("schedules.get()", options, { next: integer });
    return convert(await this.#masters.get(`/v1/schedules/${named(name)}?${query({ next: options.next })}`, request));
  }

  /**
   * Submits a task for each fire time of a schedule within a period, up to 1,000 tasks. The tasks run one after
   * another, unless the schedule's overlap policy is "allow".
   *
   * @param name The name of the schedule.
   * @param options The period includes `start` and excludes `end`. `timeout` and `signal` bound the call.
   * @returns Each fire time with its task, oldest first.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async backfill(name: string, options: RequestOptions & { start: Date; end: Date }): Promise<{ fireTime: Date; task: Submitted<unknown> }[]> {
    const request = checked("schedules.backfill()", options, PERIOD);
    const { start, end } = converted(options, PERIOD);
    const body = { startTime: start?.toISOString(), endTime: end?.toISOString() };
    const { fire_times: times = [], tasks = [] } = await this.#masters.change("POST", `/v1/schedules/${named(name)}:backfill`, body, request);
    return times.map((at: string, i: number) => ({ fireTime: new Date(at), task: new Submitted(this.#masters, Number(tasks[i])) }));
  }

  /**
   * Stops a schedule from firing. Tasks that it has already submitted continue.
   *
   * @param name The name of the schedule.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @returns The updated schedule.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async pause(name: string, options: RequestOptions = {}): Promise<ScheduleRecord> {
    const request = checked("schedules.pause()", options);
    return convert(await this.#masters.change("POST", `/v1/schedules/${named(name)}:pause`, {}, request));
  }

  /**
   * Resumes a paused schedule from the current time.
   *
   * @param name The name of the schedule.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @returns The updated schedule.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async resume(name: string, options: RequestOptions = {}): Promise<ScheduleRecord> {
    const request = checked("schedules.resume()", options);
    return convert(await this.#masters.change("POST", `/v1/schedules/${named(name)}:resume`, {}, request));
  }
}
