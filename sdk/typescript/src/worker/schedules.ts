/** Storing the schedules that a worker's code declares. */

import type { Client } from "../client/client.js";
import { InvalidInput, NoMaster, Refused, TaskraftError } from "../core/errors.js";
import { DECLARATIONS } from "../core/feature.js";
import { onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { RequestOptions } from "../transport/timeouts.js";
import { ANY_APP, type Declaration, declarations, featureLevel, storableApp, store } from "./periodic.js";

const REDECLARE = 30; // seconds between tries while the masters keep another definition
const PAUSE = 5; // seconds between tries while no master responds
const START_TIME = 3; // seconds for which a worker's first handlers wait for a master's verdict

/** Stores the schedules of one worker: at its start, and in the background until the masters have all of them. */
export class Declarer {
  /**
   * What the worker's sessions announce. An application also announces the schedules of tasks that its other workers
   * handle, or those would become dormant while these other workers are scaled to zero.
   */
  readonly announced: Json[];
  readonly #own: Declaration[];
  #pending: Declaration[];
  readonly #accepted = new Set<string>(); // the schedules that the masters have accepted at least once
  readonly #unowned = new Set<string>(); // the schedules that were stored without an application
  readonly #logged = new Map<string, string>(); // the message that was last logged, by schedule
  #sessionOpened = new AbortController();

  constructor(
    readonly client: Client,
    readonly app: string,
    handles: (kind: string) => boolean,
    readonly queues: readonly string[],
    readonly log: (text: string) => void,
  ) {
    const known = [...declarations().values()].filter(({ call }) => app || handles(call.kind));
    this.announced = known.map(({ name, call, revision }) => ({ name, queue: call.options.queue || "default", kind: call.kind, revision }));
    this.#own = known.filter(({ call }) => handles(call.kind));
    this.#pending = this.#own;
  }

  /** Sends all schedules again: while the worker had no session, other workers could replace them. */
  onSessionOpened(): void {
    this.#sessionOpened.abort();
  }

  /** Sends all schedules, and rejects for one that must fail the start. An outage only delays them. undefined: there is none. */
  declareAtStart(signal: AbortSignal): Promise<void> | undefined {
    return this.#own.length > 0 ? this.#sendPending({ signal, timeout: START_TIME }) : undefined;
  }

  /** Sends what is left until the signal is aborted, and rejects as `declareAtStart` does. */
  async run(signal: AbortSignal): Promise<void> {
    const ignore = onAbort(signal, () => this.#sessionOpened.abort());
    try {
      while (!signal.aborted) {
        const isDelayed = this.#pending.some(({ name }) => !this.#accepted.has(name));
        await pause(isDelayed ? PAUSE : REDECLARE, this.#sessionOpened.signal);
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

  /** Sends the pending schedules until a master fails to respond. */
  async #sendPending(request: RequestOptions): Promise<void> {
    for (const declaration of this.#pending) {
      let level = 0;
      let isDone: boolean;
      try {
        level = await featureLevel(this.client.mastersFor(declaration.call), request);
        isDone = await this.#declare(declaration, level, request);
      } catch (e) {
        if (e instanceof NoMaster || request.signal?.aborted) {
          return; // the worker logs that no master answers
        }
        const text = `schedule ${declaration.name} was not created or updated: ${(e as Error).message}`;
        if (this.#failsStart(declaration, e, level)) {
          throw new TaskraftError(text, { cause: e });
        }
        this.#logOnce(declaration, `error: ${text}`);
        isDone = e instanceof Refused && e.status === 403; // its repeats would fill the audit log
      }
      if (isDone) {
        this.#pending = this.#pending.filter((one) => one !== declaration);
      }
    }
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
      return error.reason !== ""; // without one, it is a proxy's
    }
    // Earlier masters do not tell whether somebody has applied the schedule, and none tells the worker of another queue.
    return ["NO_RIGHT", "SCHEDULE_EXISTS"].includes(error.reason) && level >= DECLARATIONS && this.queues.includes(call.options.queue || "default");
  }

  /** Sends a schedule. false: it must be sent again. */
  async #declare(declaration: Declaration, level: number, request: RequestOptions): Promise<boolean> {
    const { name, call, spec, revision } = declaration;
    const app = storableApp(this.app || ANY_APP, level);
    if (!app && this.#unowned.has(name)) {
      return true; // a second replace could undo a newer worker's definition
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

  #logOnce({ name }: Declaration, text: string): void {
    if (this.#logged.get(name) !== text) {
      this.#logged.set(name, text);
      this.log(text);
    }
  }
}
