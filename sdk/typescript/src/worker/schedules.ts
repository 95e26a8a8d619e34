/** Sends the schedules that a worker's code declares to the masters. */

import type { Client } from "../client/client.js";
import { InvalidInput, NoMaster, Refused, TaskraftError } from "../core/errors.js";
import { DECLARATIONS } from "../core/feature.js";
import { onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";
import { ANY_APP, type Declaration, declarations, featureLevel, storableApp, store } from "./periodic.js";

/** The retry interval while the masters retain a different definition of a schedule. */
const REDECLARE_INTERVAL_SECONDS = 30;
/** The retry interval while a schedule has never been accepted, such as during an outage. */
const RETRY_INTERVAL_SECONDS = 5;
/** How long a worker's first handlers wait for the masters to accept or reject a schedule. */
const START_TIMEOUT_SECONDS = 3;

/**
 * Stores the schedules of one worker. It sends them when the worker starts, and retries in the background until the
 * masters have them all.
 */
export class Declarer {
  /**
   * The schedules that the worker's sessions announce, which keeps those schedules active. A worker with an application
   * name announces all schedules that its process has declared, even for tasks that it does not handle. Those schedules
   * then keep firing while the application's other workers are scaled to zero.
   */
  readonly announced: Json[];
  readonly #own: Declaration[];
  #pending: Declaration[];
  /** The names of the schedules that the masters have accepted at least once. */
  readonly #accepted = new Set<string>();
  /** The names of the schedules that were stored without an application. */
  readonly #unowned = new Set<string>();
  /** The last logged message for each schedule, by name. */
  readonly #logged = new Map<string, string>();
  #sessionOpened = new AbortController();

  constructor(
    readonly client: Client,
    readonly app: string,
    handles: (kind: string) => boolean,
    readonly queues: readonly string[],
    readonly log: (text: string) => void,
  ) {
    const known = [...declarations().values()].filter(({ call }) => app || handles(call.kind));
    this.announced = known.map(summarize);
    this.#own = known.filter(({ call }) => handles(call.kind));
    this.#pending = this.#own;
  }

  /** Sends all schedules again, because other workers may have replaced them while this worker had no session. */
  onSessionOpened(): void {
    this.#sessionOpened.abort();
  }

  /**
   * Sends all schedules when the worker starts, or returns undefined if it has no schedules. The promise rejects if a
   * schedule could never run, which must fail the start. An outage only delays the schedules.
   */
  declareAtStart(signal: AbortSignal): Promise<void> | undefined {
    return this.#own.length > 0 ? this.#sendPending({ signal, timeout: START_TIMEOUT_SECONDS }) : undefined;
  }

  /** Retries the pending schedules until the signal is aborted. Rejects if a schedule could never run. */
  async run(signal: AbortSignal): Promise<void> {
    const ignore = onAbort(signal, () => this.#sessionOpened.abort());
    try {
      while (!signal.aborted) {
        const isDelayed = this.#pending.some(({ name }) => !this.#accepted.has(name));
        await pause(isDelayed ? RETRY_INTERVAL_SECONDS : REDECLARE_INTERVAL_SECONDS, this.#sessionOpened.signal);
        if (this.#sessionOpened.signal.aborted) {
          this.#sessionOpened = new AbortController();
          this.#pending = this.#own;
        }
        await this.#sendPending({ signal });
      }
    } finally {
      ignore();
    }
  }

  /** Sends the pending schedules, and stops early if no master responds. */
  async #sendPending(request: RequestOptions): Promise<void> {
    try {
      for (const [masters, asked] of Map.groupBy(this.#pending, ({ call }) => this.client.mastersFor(call))) {
        await this.#dropStored(masters, asked, request);
      }
    } catch (e) {
      if (e instanceof NoMaster || request.signal?.aborted) {
        return; // creating the schedules reports any other error
      }
    }
    for (const declaration of this.#pending) {
      let level = 0;
      let isDone: boolean;
      try {
        level = await featureLevel(this.client.mastersFor(declaration.call), request);
        isDone = await this.#declare(declaration, level, request);
      } catch (e) {
        if (e instanceof NoMaster || request.signal?.aborted) {
          return; // the worker already logs the outage
        }
        const text = `schedule ${declaration.name} was not created or updated: ${(e as Error).message}`;
        if (this.#failsStart(declaration, e, level)) {
          throw new TaskraftError(text, { cause: e });
        }
        this.#logOnce(declaration, `error: ${text}`);
        // A denied request is not retried, because the retries would fill the audit log.
        isDone = e instanceof Refused && e.status === 403;
      }
      if (isDone) {
        this.#pending = this.#pending.filter((one) => one !== declaration);
      }
    }
  }

  /** Removes those of `asked` from the pending schedules that a cluster already has as they are declared. */
  async #dropStored(masters: Masters, asked: Declaration[], request: RequestOptions): Promise<void> {
    if ((await featureLevel(masters, request)) < DECLARATIONS) {
      return;
    }
    const answer = await masters.change("POST", "/v1/schedules:check", { app: this.app, schedules: asked.map(summarize) }, request);
    const names = new Set<string>();
    for (const stored of answer.stored ?? []) {
      names.add(stored.name);
      this.#accepted.add(stored.name);
      this.#logOnce(stored, `schedule ${stored.stored_name} runs at ${stored.cron}`);
    }
    this.#pending = this.#pending.filter(({ name }) => !names.has(name));
  }

  /** Reports whether an error means that the schedule would never run. */
  #failsStart({ name, call }: Declaration, error: unknown, level: number): boolean {
    if (this.#accepted.has(name) || level === 0) {
      return false;
    }
    if (!(error instanceof Refused)) {
      return error instanceof InvalidInput;
    }
    if (error.status === 400) {
      return error.reason !== ""; // a rejection without a reason comes from a proxy
    }
    // These rejections prove that the schedule would never run only if the masters also check whether it already
    // exists. Older masters do not reveal that, and no master reveals it to a worker of another queue.
    return ["NO_RIGHT", "SCHEDULE_EXISTS"].includes(error.reason) && level >= DECLARATIONS && this.queues.includes(call.options.queue || "default");
  }

  /**
   * Sends one schedule. Returns false if the masters have retained another revision, so that the schedule must be sent
   * again.
   */
  async #declare(declaration: Declaration, level: number, request: RequestOptions): Promise<boolean> {
    const { name, call, spec, revision } = declaration;
    const app = storableApp(this.app || ANY_APP, level);
    if (!app && this.#unowned.has(name)) {
      // Replacing the schedule a second time could overwrite a newer worker's definition.
      return true;
    }
    const stored = await store(this.client.mastersFor(call), declaration, { level, app, replace: !app }, request);
    this.#accepted.add(name);
    if (!app) {
      this.#unowned.add(name);
    } else if (stored.revision !== revision) {
      return false;
    }
    this.#logOnce(declaration, `schedule ${stored.name} runs at ${stored.spec?.cron ?? spec.cron}`);
    return true;
  }

  #logOnce({ name }: { name: string }, text: string): void {
    if (this.#logged.get(name) !== text) {
      this.#logged.set(name, text);
      this.log(text);
    }
  }
}

/** Returns a schedule as the masters identify a declaration. */
function summarize({ name, call, revision }: Declaration): Json {
  return { name, queue: call.options.queue || "default", kind: call.kind, revision };
}
