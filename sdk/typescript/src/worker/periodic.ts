/** Implements periodic tasks, which are cron schedules that the code declares and the workers create. */

import { createHash } from "node:crypto";

import { type Client, client } from "../client/client.js";
import * as is from "../core/checks.js";
import { DECLARATIONS } from "../core/feature.js";
import { shared } from "../core/shared.js";
import type { Json } from "../core/values.js";
import type { Task } from "../handler/task.js";
import { type Call, checkInputs } from "../tasks/call.js";
import { createSchedule, POLICIES, type SchedulePolicies, scheduleSpec } from "../tasks/schedules.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

declare module "../core/shared.js" {
  interface Shared {
    /** The schedules that `periodic` has declared, by name. */
    declarations?: Map<string, Declaration>;
  }
}

/** @internal The application name for a worker that has no option `app`. */
export const ANY_APP = "*";

const NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$/;

/** The options of `periodic`. */
export interface PeriodicOptions<Input> extends SchedulePolicies {
  /** The name of the schedule. Default: the task's kind in lower case. */
  name?: string;
  /** The input of each run. It is required if the task needs an input. */
  input?: Input;
}

const PERIODIC: is.Shape<PeriodicOptions<unknown>> = { ...POLICIES, name: is.text, input: is.rule("any value", () => true) };

/** The trailing arguments of `periodic`. If the task needs an input, the options and their `input` are required. */
type PeriodicArguments<Input> = undefined extends Input ? [options?: PeriodicOptions<Input>] : [options: PeriodicOptions<Input> & { input: Input }];

/** A declared schedule. */
export interface Declaration {
  name: string;
  task: object;
  call: Call<unknown>;
  /** The schedule's spec for the API. It is encoded only once, because an encrypted payload could differ each time. */
  spec: Json;
  /** A digest of the spec, by which the masters distinguish the versions of an application's schedule. */
  revision: string;
}

/** Returns the declared schedules by name. */
export function declarations(): Map<string, Declaration> {
  return (shared.declarations ??= new Map());
}

/**
 * Declares a cron schedule that submits a task periodically.
 *
 * Every worker that handles the task creates or updates the schedule when it starts. A schedule that is removed from
 * the code stops firing. By default, a run waits for the previous run. docs/guides/schedules.md describes the policies.
 *
 * @param task The definition of the task to submit.
 * @param cron A cron expression, such as "0 9 * * MON".
 * @param options The task's `input`, the schedule's `name` (default: the task's kind in lower case), and its policies.
 * @returns The same task definition.
 * @throws `TypeError` if an argument is invalid, or another schedule has the same name.
 * @example
 * ```ts
 * import { applySchedules, periodic, task } from "taskraft";
 *
 * const report = task("report", (team: string) => console.log(team));
 * periodic(report, "0 9 * * MON", { input: "sales", timeZone: "Europe/Berlin" });
 * await applySchedules(); // not needed if a worker for this task starts
 * ```
 */
export function periodic<Input, Result>(task: Task<Input, Result>, cron: string, ...[options]: PeriodicArguments<Input>): Task<Input, Result> {
  if (typeof task?.kind !== "string" || typeof cron !== "string") {
    throw new TypeError('want a task and a cron expression, as in periodic(report, "0 9 * * MON")');
  }
  const given: PeriodicOptions<Input> = options ?? {};
  is.requireOptions("periodic()", given, PERIODIC);
  const name = given.name ?? task.kind.toLowerCase();
  if (!NAME_PATTERN.test(name)) {
    throw new TypeError(`schedule "${name}": pass a name of up to 128 of the characters A-Z a-z 0-9 _ . -`);
  }
  const there = declarations().get(name);
  // A reloaded module declares the same schedule for a new Task object, which is not a conflict.
  if (there && (there.call.kind !== task.kind || there.task === task)) {
    throw new TypeError(`there are two schedules named "${name}": pass the option name to one`);
  }
  const call = (task as Task<unknown, Result>).call(given.input);
  const spec = scheduleSpec(cron, call, given);
  const revision = createHash("sha256").update(JSON.stringify(spec)).digest("hex").slice(0, 16);
  declarations().set(name, { name, task, call, spec, revision });
  return task;
}

/**
 * Creates or updates all schedules that `periodic` has declared, without starting a worker. Call it during a deployment
 * if the workers' token lacks the role `submit`.
 *
 * @param options `app` must be the same as the workers' option `app` (default: none). `client` is the client to use
 *   (default: the client that tasks use).
 * @returns The names of the schedules.
 * @throws `InvalidInput` if a schedule's input does not match its task's schema.
 * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
 */
export async function applySchedules(options: { app?: string; client?: Client } = {}): Promise<string[]> {
  is.requireOptions("applySchedules()", options, { app: is.text, client: is.rule("a Client", (value) => typeof value?.mastersFor === "function") });
  const { app = "", client: to = client() } = options;
  for (const declaration of declarations().values()) {
    const masters = to.mastersFor(declaration.call);
    const level = await featureLevel(masters, {});
    await store(masters, declaration, { level, app: storableApp(app, level), replace: true }, {});
  }
  return [...declarations().keys()];
}

/** @internal Requests a cluster's feature level from a master. */
export async function featureLevel(masters: Masters, request: RequestOptions): Promise<number> {
  return (await masters.get("/v1/cluster/status", request)).feature_level ?? 1;
}

/** @internal Returns `app` if a cluster at this feature level can record that application name, and otherwise "". */
export function storableApp(app: string, level: number): string {
  return app === ANY_APP && level < DECLARATIONS ? "" : app;
}

/** @internal Creates a schedule or updates it, and returns the stored schedule. A paused schedule stays paused. */
export async function store(
  masters: Masters,
  { name, call, spec, revision }: Declaration,
  { level, app, replace }: { level: number; app: string; replace: boolean },
  request: RequestOptions,
): Promise<Json> {
  await checkInputs([call]);
  const hasRevision = app !== "" || level >= DECLARATIONS;
  return createSchedule(masters, { name, spec, replace, app: app || undefined, revision: hasRevision ? revision : undefined }, request);
}
