/** Storing the schedules that a worker's code declares. */

import type { Client } from "../client/client.js";
import { NoMaster, Refused } from "../core/errors.js";
import { onAbort, pause } from "../core/pause.js";
import { type Declaration, declarations, store, supportsApps } from "./periodic.js";

const REDECLARE = 30; // seconds between tries while the masters keep another definition
const PAUSE = 5; // seconds between tries while no master responds

/** Stores the schedules of one worker in the background, because a worker can start before the masters. */
export class Declarer {
  /**
   * What the worker's sessions announce: the revision of each schedule, by name. It includes the schedules of tasks that
   * other workers handle, or those would become dormant while these other workers are scaled to zero.
   */
  readonly revisions: Record<string, string>;
  readonly #own: Declaration[];
  readonly #unowned = new Set<string>(); // the schedules that were stored without an application
  readonly #errors = new Map<string, string>(); // the error that was last logged, by schedule
  #sessionOpened = new AbortController();

  constructor(
    readonly client: Client,
    readonly app: string,
    handles: (kind: string) => boolean,
    readonly log: (text: string) => void,
  ) {
    const all = [...declarations().values()];
    this.revisions = Object.fromEntries(all.map(({ name, revision }) => [name, revision]));
    this.#own = all.filter(({ call }) => handles(call.kind));
  }

  /** Sends all schedules again: while the worker had no session, other workers could replace them. */
  onSessionOpened(): void {
    this.#sessionOpened.abort();
  }

  /** Runs until nothing is left to do, or the signal is aborted. It calls `announceApp` after each round. */
  async run(signal: AbortSignal, announceApp: () => Promise<unknown>): Promise<void> {
    const ignore = onAbort(signal, () => this.#sessionOpened.abort());
    let pending = this.app ? [] : this.#own;
    while (!signal.aborted) {
      if (this.#sessionOpened.signal.aborted) {
        this.#sessionOpened = new AbortController();
        pending = this.#own;
      }
      const left: Declaration[] = [];
      for (const declaration of pending) {
        if (!signal.aborted && !(await this.#try(declaration, signal))) {
          left.push(declaration);
        }
      }
      pending = left;
      if (!this.app && pending.length === 0) {
        break;
      }
      await announceApp();
      await pause(this.app ? REDECLARE : PAUSE, this.#sessionOpened.signal);
    }
    ignore();
  }

  /** Sends a schedule. false: it must be sent again. */
  async #try(declaration: Declaration, signal: AbortSignal): Promise<boolean> {
    try {
      return await this.#declare(declaration, signal);
    } catch (e) {
      if (e instanceof NoMaster || signal.aborted) {
        return false; // the worker logs that no master answers
      }
      const { message } = e as Error;
      if (this.#errors.get(declaration.name) !== message) {
        this.#errors.set(declaration.name, message);
        this.log(`error: schedule ${declaration.name} was not created or updated: ${message}`);
      }
      // An application's declaration can overwrite no newer one, so it is repeated until an operator has removed the
      // cause. The exception is a missing permission, whose repeats would fill the audit log.
      return !this.app || (e instanceof Refused && e.status === 403);
    }
  }

  async #declare(declaration: Declaration, signal: AbortSignal): Promise<boolean> {
    const { name, call, spec, revision } = declaration;
    const masters = this.client.mastersFor(call);
    if (this.app && (await supportsApps(masters, { signal }))) {
      const stored = await store(masters, declaration, this.app, false, { signal });
      if (stored.revision !== revision) {
        return false;
      }
      this.log(`schedule ${name} runs at ${spec.cron}`);
      return true;
    }
    if (!this.#unowned.has(name)) {
      await store(masters, declaration, "", true, { signal });
      this.#unowned.add(name);
      this.log(`schedule ${name} runs at ${spec.cron}`);
    }
    return !this.app;
  }
}
