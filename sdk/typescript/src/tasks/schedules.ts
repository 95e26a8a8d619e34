/** The definition of a cron schedule, as the masters get it. */

import * as is from "../core/checks.js";
import { asText, asTimeZone } from "../core/coerce.js";
import { notice } from "../core/log.js";
import { checkInline } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import type { Masters } from "../transport/masters.js";
import { REQUEST, type RequestOptions } from "../transport/timeouts.js";
import { type Call, duration, type Duration } from "./call.js";

/** When a schedule fires. docs/guides/schedules.md has the policies. */
export interface SchedulePolicies {
  timeZone?: string;
  misfire?: string;
  maxMisfires?: number;
  /** Default: "latest", so a run waits for the previous one, and at most one run waits. */
  overlap?: string;
  /** Delays each run by a random duration below this one. */
  jitter?: Duration;
  /** No fire time is earlier. The intervals of `@every` count from it. */
  start?: Date;
  /** All fire times are earlier. */
  end?: Date;
  /** Also submits the task when the schedule is created. Updating the schedule submits nothing. */
  runAtCreate?: boolean;
}

/** The options of `client.schedule`. */
export interface ScheduleOptions extends RequestOptions, SchedulePolicies {
  paused?: boolean;
  /** false: a schedule that is there with other content is an error. */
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
