/** The calls of a collector that have outlasted their tasks' timeouts, and may still hold locks and connections. */

import { now } from "../core/pause.js";
import type { Attempt } from "./attempt.js";

const MAX_HUNG_PROBES = 2;
const FORGET_AFTER = 3600; // seconds

interface HungCall {
  /** Its tasks, except those that a later call has served. */
  readonly tasks: Set<string>;
  readonly isProbe: boolean;
  readonly forgetAt: number;
}

const keyOf = ({ cluster, task }: Attempt): string => `${cluster} ${task}`;

/**
 * @internal Decides which tasks are blocked: their timeouts may be the fault of another task's item.
 *
 * The item of a blocked task gets a call of its own, a probe, because the hung call may never return. Few probes may hang at
 * a time, so that they do not fill a connection pool.
 */
export class HungCalls {
  readonly #calls = new Map<object, HungCall>();

  /** Remembers a running call, unless it is no probe and has only one task's items. */
  add(call: object, attempts: Attempt[], isProbe: boolean): void {
    if (this.#calls.has(call)) {
      return;
    }
    const tasks = new Set(attempts.map(keyOf));
    if (isProbe || tasks.size > 1) {
      this.#calls.set(call, { tasks, isProbe, forgetAt: now() + FORGET_AFTER });
    }
  }

  /** Notes that the function of a call has returned. `served` has the attempts that were still waiting for it. */
  noteReturn(call: object, served: Attempt[]): void {
    this.#calls.delete(call);
    for (const { tasks } of this.#current()) {
      served.forEach((attempt) => tasks.delete(keyOf(attempt)));
    }
  }

  /** Reports whether a task shares a hung call with another. The last task that is left has caused the hang itself. */
  blocks(attempt: Attempt): boolean {
    return this.#current().some(({ tasks }) => tasks.size > 1 && tasks.has(keyOf(attempt)));
  }

  /** Reports whether a probe may start for a blocked task. */
  allowsProbe(attempt: Attempt): boolean {
    const probes = this.#current().filter(({ isProbe }) => isProbe);
    return probes.length < MAX_HUNG_PROBES && !probes.some(({ tasks }) => tasks.has(keyOf(attempt)));
  }

  #current(): HungCall[] {
    for (const [call, { forgetAt }] of this.#calls) {
      if (forgetAt <= now()) {
        this.#calls.delete(call);
      }
    }
    return [...this.#calls.values()];
  }
}
