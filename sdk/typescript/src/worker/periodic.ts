/** Periodic tasks: cron schedules that are declared in code, and created by the workers. */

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
    /** The schedules of `periodic`, by name. */
    declarations?: Map<string, Declaration>;
  }
}

/** @internal The application of a worker that names none. */
export const ANY_APP = "*";

const NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$/;

/** The options of `periodic`. */
export interface PeriodicOptions<Input> extends SchedulePolicies {
  /** The schedule's name; default: the task's kind in lower case. */
  name?: string;
  /** The input of each run. */
  input?: Input;
}

const PERIODIC: is.Shape<PeriodicOptions<unknown>> = { ...POLICIES, name: is.text, input: is.rule("any value", () => true) };

/** The options of a task that needs an input must have it. */
type PeriodicArguments<Input> = undefined extends Input ? [options?: PeriodicOptions<Input>] : [options: PeriodicOptions<Input> & { input: Input }];

/** A declared schedule. */
export interface Declaration {
  name: string;
  task: object;
  call: Call<unknown>;
  /** An encrypted payload differs each time, so the task is encoded once. */
  spec: Json;
  /** The digest by which the masters tell the versions of an application's schedule apart. */
  revision: string;
}

/** Returns the declared schedules by name. */
export function declarations(): Map<string, Declaration> {
  return (shared.declarations ??= new Map());
}

/**
 * Submits a task at the times of a cron expression, such as "0 9 * * MON", and returns the task. Every worker that
 * handles the task creates or updates the schedule when it starts. A schedule that leaves the code stops firing. By
 * default, a run waits for the previous one. docs/guides/schedules.md has the policies.
 */
export function periodic<Input, Result>(task: Task<Input, Result>, cron: string, ...[options]: PeriodicArguments<Input>): Task<Input, Result> {
  if (typeof task?.kind !== "string" || typeof cron !== "string") {
    throw new TypeError('want a task and a cron expression, as in periodic(report, "0 9 * * MON")');
  }
  const given: PeriodicOptions<Input> = options ?? {};
  is.requireOptions("periodic()", given, PERIODIC);
  const name = given.name ?? task.kind.toLowerCase();
  if (!NAME.test(name)) {
    throw new TypeError(`schedule "${name}": pass a name of up to 128 of the characters A-Z a-z 0-9 _ . -`);
  }
  const there = declarations().get(name);
  // A module that is loaded again declares the same schedule for a new Task object.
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
 * Creates or updates all schedules of `periodic` now, and returns their names. Call it in a deployment if the workers'
 * token lacks the role `submit`, with the workers' `app`.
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

/** @internal Asks for a cluster's feature level. */
export async function featureLevel(masters: Masters, request: RequestOptions): Promise<number> {
  return (await masters.get("/v1/cluster/status", request)).feature_level ?? 1;
}

/** @internal Returns an application if a cluster of this feature level can record it, and otherwise "". */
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
