/** Converts the definition of a cron schedule to the API's JSON, and sends it to the masters. */

import * as is from "../core/checks.js";
import { asText, asTimeZone } from "../core/coerce.js";
import { notice } from "../core/log.js";
import { checkInline } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import type { Masters } from "../transport/masters.js";
import { REQUEST, type RequestOptions } from "../transport/timeouts.js";
import { type Call, duration, type Duration } from "./call.js";

/** The policies that control when a schedule fires. docs/guides/schedules.md describes them. */
export interface SchedulePolicies {
  /** The IANA time zone of the cron expression. Default: the zone that the expression names, or else "UTC". */
  timeZone?: string;
  /**
   * The misfire policy, which selects the missed runs to make up after an outage: "last" (the most recent run), "skip"
   * (no run) or "all" (up to `maxMisfires` runs). Default: "last".
   */
  misfire?: string;
  /** The maximum number of missed runs that the misfire policy "all" makes up, from 1 to 1,000. Default: 10. */
  maxMisfires?: number;
  /**
   * The overlap policy, which applies while the previous run is unfinished: "latest", "skip", "queue", "cancel_old" or
   * "allow". Default: "latest", with which a run waits for the previous run, and at most one run waits. With the
   * misfire policy "all" and a task without a unique key, the default is "queue". Below feature level 8, the default is
   * "allow".
   */
  overlap?: string;
  /** Delays each run by a random duration below this limit, given as seconds or as text. Default: no delay. */
  jitter?: Duration;
  /** The schedule does not fire before this time. The intervals of `@every` count from this time. */
  start?: Date;
  /** The schedule fires only before this time. */
  end?: Date;
  /**
   * If true, the task is also submitted when the schedule is created, unless the schedule is paused or outside its
   * `start` and `end`. Updating the schedule submits nothing. Default: false.
   */
  runAtCreate?: boolean;
}

/** The options of `client.schedule`. */
export interface ScheduleOptions extends RequestOptions, SchedulePolicies {
  /**
   * If true, the schedule is created in the paused state, and a schedule that this call replaces is paused. The
   * default, false, does not resume a paused schedule.
   */
  paused?: boolean;
  /**
   * Whether to replace an existing schedule that has the same name and different content. If false, such a schedule
   * causes an error. Default: true.
   */
  replace?: boolean;
}

/** @internal */
export const POLICIES: is.Shape<SchedulePolicies> = {
  timeZone: is.converting(asTimeZone, is.text),
  misfire: is.text,
  maxMisfires: is.integer,
  overlap: is.text,
  jitter: is.anyDuration,
  start: is.anyDate,
  end: is.anyDate,
  runAtCreate: is.boolean,
};

/** @internal */
export const SCHEDULE: is.Shape<ScheduleOptions> = { ...REQUEST, ...POLICIES, paused: is.boolean, replace: is.boolean };

/** @internal Returns a ScheduleSpec. It omits unused options, so that a new option does not change the revision of a declared schedule. */
export function scheduleSpec(cron: string, call: Call<unknown>, options: SchedulePolicies): Json {
  const namesZone = typeof cron === "string" && /^\s*(CRON_)?TZ=/.test(cron);
  const { timeZone = namesZone ? undefined : "UTC", misfire = "last", maxMisfires, overlap, jitter, start, end, runAtCreate } = is.converted(options, POLICIES);
  const policies = { cron: asText(cron), timeZone, misfire, maxMisfires, overlap, jitter: jitter ? duration(jitter) : undefined };
  const span = { startTime: start?.toISOString(), endTime: end?.toISOString(), runAtCreate: runAtCreate || undefined };
  is.requireWritable({ ...policies, ...span }, POLICIES);
  return { ...policies, ...span, task: checkInline(call.spec(), "a schedule") };
}

/** @internal Sends a CreateScheduleRequest, emits the masters' warning, and returns the schedule. */
export async function createSchedule(masters: Masters, body: Json, request: RequestOptions): Promise<Json> {
  const { schedule, warning } = await masters.change("POST", "/v1/schedules", body, request);
  if (warning) {
    notice(`schedule "${schedule.name}": ${warning}`);
  }
  return schedule;
}
