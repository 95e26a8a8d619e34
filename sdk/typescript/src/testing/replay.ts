/** Implements replay tests, which run a handler against an exported history without executing its steps. */

import { type Client, client as defaultClient } from "../client/client.js";
import { callable, listOf, requireOptions, rule } from "../core/checks.js";
import { CannotReplay } from "../core/errors.js";
import { COMPENSATIONS } from "../core/feature.js";
import { log } from "../core/log.js";
import { SEALED } from "../core/size-limits.js";
import { decode, type Json, type Sent } from "../core/values.js";
import { Attempt, type Host } from "../handler/attempt.js";
import type { AnyTask } from "../handler/execute.js";
import type { Task } from "../handler/task.js";
import { fill, fillTask } from "../transport/blobs.js";
import { Emitter } from "../worker/events.js";
import type { Middleware } from "../worker/middleware.js";
import type { Report } from "../worker/report.js";
import { Runner } from "../worker/runner.js";
import { readInput } from "../worker/workflow-requests.js";
import { isMarker, isSagaWait, keyOf } from "../workflow/history.js";
import { hasHooks } from "../workflow/promises.js";
import { checkLargeValues, checkWhole, readExport, receivedSignals } from "./exports.js";

/** The maximum number of runs in one replay. Each cancelled child task can require another run. */
const MAX_RUNS = 100;
/** The time that a waiting handler gets to make another request, if it may be doing I/O concurrently with its wait. */
const HOLD_SECONDS = 0.05;

/** The options of `replay`. */
export interface ReplayOptions {
  /**
   * The client that reads the task if `history` is an id, and that downloads the large values that an export lacks.
   * Default: the client that tasks use if `history` is an id, and otherwise no client.
   */
  client?: Client;
  /** The middleware that wraps the handler, like a worker's option `middleware`. Default: none. */
  middleware?: readonly Middleware[];
}

/** The result of `replay`, which describes how the handler ran against the history. */
export interface ReplayReport<Result> {
  /**
   * How the handler's run ended. "pending" means that the handler reached a step or a wait whose result is not in the
   * history.
   */
  outcome: "returned" | "failed" | "restarted" | "pending";
  /**
   * Set if the task was cancelled or has passed its deadline, and the history has all its compensations. The outcome is
   * then "returned".
   */
  compensated?: true;
  /** True unless the outcome is "failed". */
  ok: boolean;
  /** The value that the handler returned, if the outcome is "returned". */
  result: Result | undefined;
  /** The handler's error with its stack trace, if the outcome is "failed". */
  error: string | undefined;
  /** The names of the steps whose functions the handler would call, because the history has no result for them. */
  wouldRun: string[];
  /** The names of the sleeps, signal waits and child tasks that the handler would newly start. */
  wouldWait: string[];
  /** The names under which the handler would publish new values. */
  wouldPublish: string[];
  /**
   * The names in the history that the handler did not use: the steps, sleeps and child tasks that it did not reach, and
   * the received signals and requests that it did not ask for.
   */
  unused: string[];
}

/**
 * Runs a handler against a task's history, to test new code before you deploy it. The replay calls no step's function,
 * submits no child task and publishes nothing. The code between the steps does run.
 *
 * @param definition The task definition whose handler is tested.
 * @param history The task's id, its record, or the output of `taskraft task get ID -o json` as a file path or as JSON
 *   text.
 * @param options The client that reads the task, and the middleware.
 * @returns A report on the handler's run. A handler that fails is reported there, and its error is not thrown.
 * @throws `CannotReplay` if the history is incomplete, has another kind, or is encrypted and the definition has no
 *   keys.
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { task } from "taskraft";
 * import { replay } from "taskraft/testing";
 *
 * const greet = task("greet", (name: string) => `Hello, ${name}`);
 * const { id } = await greet.submit("Ada");
 * const report = await replay(greet, id);
 * assert.equal(report.result, "Hello, Ada");
 * ```
 */
export async function replay<Result>(
  definition: Task<any, Result>,
  history: object | string | number,
  options: ReplayOptions = {},
): Promise<ReplayReport<Sent<Result>>> {
  requireOptions("replay()", options, { client: rule("a Client", (value) => !!value?.task), middleware: listOf("an array of functions", callable) });
  const client = options.client ?? (typeof history === "number" ? defaultClient() : undefined);
  const record = readExport(typeof history === "number" ? await client!.task(history).record() : history);
  const { id, spec, steps } = record;
  if ((spec.kind ?? "") !== definition.kind) {
    throw new CannotReplay(`task ${id} has the kind "${spec.kind ?? ""}", not "${definition.kind}"`);
  }
  if (spec.content_type === SEALED && !definition.handling.keys) {
    throw new CannotReplay(`task ${id} is encrypted, and its definition has no keys`);
  }
  checkWhole(record);
  if (client) {
    await fillTask(client.masters, record, {});
    await fill(client.masters, id, steps.find(isRestart) ?? {}, "result", {});
  }
  checkLargeValues(record, client !== undefined);
  return new DryRun(record, client).run(definition, new Runner(options.middleware ?? [], new Emitter(() => undefined)));
}

const isRestart = ({ kind }: Json): boolean => kind === "STEP_RESTART";

/** Stands in for the worker and the masters during one replay test. */
class DryRun {
  readonly #wouldRun = new Set<string>();
  readonly #wouldWait = new Set<string>();
  readonly #wouldPublish = new Set<string>();
  readonly #steps: Json[] = [];
  readonly #published = new Map<string, Json>();
  #waits: Json[];
  /** An error of the replay itself, which is thrown to the test instead of being reported as the handler's failure. */
  #replayError: unknown;

  constructor(
    readonly record: Json,
    readonly client: Client | undefined,
  ) {
    this.#waits = record.waits;
    for (const step of record.steps) {
      if (step.kind === "STEP_VALUE") {
        // A record does not say how often the handler has published the name. The value's version is an upper bound.
        this.#published.set(step.name, { name: step.name, count: step.index, position: this.#steps.length });
      } else if (step.kind !== "STEP_ANSWER") {
        this.#steps.push(step);
      }
    }
  }

  async run(task: AnyTask, runner: Runner): Promise<ReplayReport<any>> {
    for (let runs = 1; ; runs++) {
      let attempt!: Attempt;
      const report = await new Promise<Report | undefined>((resolve) => {
        attempt = new Attempt(this.#assignment(), this.#host(() => attempt.running || resolve(undefined)));
        void runner.run(task, attempt, "replay").then(resolve);
      });
      if (this.#replayError) {
        throw this.#replayError;
      }
      if (!this.#applySuspension(report?.body.suspend ?? {}) || runs === MAX_RUNS) {
        return this.#buildReport(attempt, report);
      }
    }
  }

  #assignment(): Json {
    const { id, spec, submit_time, schedule, fire_time } = this.record;
    const { queue = "default", kind, labels, max_attempts, request_id } = spec;
    const restart = this.#steps.find(isRestart);
    const input = restart ? { payload: restart.result, content_type: restart.content_type } : { payload: spec.payload, content_type: spec.content_type };
    const history = { steps: [...this.#steps], waits: this.#waits, published: [...this.#published.values()] };
    return { task: String(id), fence: "1", queue, kind, labels, max_attempts, request_id, submit_time, schedule, fire_time, ...input, ...history };
  }

  /**
   * Creates the attempt's host, which calls `skipped` for each new step. A new step in middleware ends the run, because
   * only a handler can wait.
   */
  #host(skipped: () => void): Host {
    return {
      cluster: "",
      watchesIo: () => true,
      skipsStep: (name) => {
        this.#wouldRun.add(name);
        skipped();
      },
      record: async (sent) => {
        if (sent.publish) {
          this.#wouldPublish.add(sent.name);
        }
        return sent.ask ? JSON.stringify(await this.#answer(sent)) : "STEP_RECORDED";
      },
      suspend: (attempt, { mayStay }) => {
        const working = hasHooks() && !attempt.running?.io?.idle;
        // After a skipped step, the run ends immediately, so that a timeout around that step cannot expire.
        return mayStay && working && this.#wouldRun.size === 0 ? { hold: HOLD_SECONDS } : { dropped: {} };
      },
      late: () => undefined,
      log,
      stepFailed: () => undefined,
    };
  }

  /** Answers a workflow's request, in place of worker/workflow-requests.ts. */
  async #answer(request: Json): Promise<Json> {
    if (request.ask === "level") {
      return { level: COMPENSATIONS };
    }
    if (request.ask === "waits") {
      this.#noteWaits(request.start);
      return { outcome: "STEP_RECORDED" };
    }
    try {
      if (!this.client) {
        throw new CannotReplay(`the record of task ${request.task} lacks the inputs that its handler reads: pass the task's id and a client`);
      }
      return await readInput(this.client.masters, request, {});
    } catch (e) {
      this.#replayError = e;
      return { refused: (e as Error).message, permanent: true };
    }
  }

  /**
   * Adds the handler's newly started waits to the report. The SDK also uses waits for skipped steps and for its own
   * bookkeeping, and those are left out.
   */
  #noteWaits(started: Json[]): void {
    started.filter((park) => park.kind !== "STEP_RUN" && !isMarker(park.name) && !isSagaWait(park)).forEach(({ name }) => this.#wouldWait.add(name));
  }

  /**
   * Applies a suspension to the history. Returns true if the SDK has suspended the task only to record an entry of its
   * own, so that the handler has to run again.
   */
  #applySuspension({ start = [], cancel = [] }: Json): boolean {
    this.#noteWaits(start);
    const markers: Json[] = start.filter(({ kind, name }: Json) => kind === "STEP_SLEEP" && isMarker(name));
    const cancelled = new Set(cancel.map(keyOf));
    const calls = this.#waits.filter((wait) => wait.kind === "STEP_CALL" && cancelled.has(keyOf(wait)));
    const time = new Date().toISOString();
    this.#waits = this.#waits.filter((wait) => !cancelled.has(keyOf(wait)));
    this.#steps.push(...calls.map((call) => ({ ...call, error: "CANCELLED", time })), ...markers.map(({ kind, name }) => ({ kind, name, time })));
    return markers.length > 0;
  }

  #unused({ flow }: Attempt): string[] {
    const { asked } = flow.replay.signals;
    const skipped = receivedSignals(this.record).filter(({ name, index = 0 }) => index >= (asked.get(name) ?? 0));
    return [...new Set([...flow.session.history.unreached(), ...skipped.map(({ name }) => name)])];
  }

  #buildReport(attempt: Attempt, report: Report | undefined): ReplayReport<unknown> {
    const { to, body = {} } = report ?? {};
    const failed = to === "releases" || (body.error !== undefined && !body.snooze);
    const given = { data: body.result, type: body.content_type };
    const { data, type } = (to === "completions" && !attempt.compensated && attempt.sealer?.keys.open("result", attempt.assignment, given)) || given;
    const unused = this.#unused(attempt);
    attempt.finish();
    return {
      outcome: failed ? "failed" : to === "completions" ? "returned" : body.restart ? "restarted" : "pending",
      ...(attempt.compensated && { compensated: true }),
      ok: !failed,
      result: decode(data, type),
      error: failed ? (body.error ?? body.detail) : undefined,
      wouldRun: [...this.#wouldRun],
      wouldWait: [...this.#wouldWait],
      wouldPublish: [...this.#wouldPublish],
      unused,
    };
  }
}
