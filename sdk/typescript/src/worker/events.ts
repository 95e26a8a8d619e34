/** The lifecycle events of a worker. */

import { describe } from "../core/describe.js";
import { now } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import { isFatal } from "./report.js";

/**
 * The events of a worker, with the arguments of their listeners. Those of an attempt fire when its handler starts
 * or finishes, before the masters have the result. `seconds` is how long it ran.
 */
export interface WorkerEvents {
  /** The masters know the worker. */
  ready: [];
  started: [event: { attempt: Attempt }];
  completed: [event: { attempt: Attempt; seconds: number; result: unknown }];
  /** The attempt has failed. With `permanent` the task is not retried; otherwise its `maxAttempts` decide. With `dead` it is now DEAD. */
  failed: [event: { attempt: Attempt; seconds: number; error: unknown; permanent: boolean; dead: boolean }];
  /** A try of a step with a retry policy has failed. That does not fail the attempt. */
  stepFailed: [event: { attempt: Attempt; step: string; error: unknown }];
  /** The task waits without a slot: for a sleep, a signal or a child task, or after a Snooze. */
  suspended: [event: { attempt: Attempt; seconds: number }];
  /** The task returns to its queue without using an attempt. */
  released: [event: { attempt: Attempt; seconds: number; error: unknown }];
  /** No master responds. The worker keeps trying. */
  disconnected: [error: Error];
  reconnected: [];
  /** The masters have rejected the worker permanently, or an internal error, `healthAddr` or `exitWhenStuck` has stopped it, and `done` rejects. */
  error: [error: Error];
  /** The graceful shutdown has begun. */
  stopping: [];
  stopped: [];
}

const NAMES: Record<keyof WorkerEvents, true> = {
  ready: true,
  started: true,
  completed: true,
  failed: true,
  stepFailed: true,
  suspended: true,
  released: true,
  disconnected: true,
  reconnected: true,
  error: true,
  stopping: true,
  stopped: true,
};

/** A listener of one event. */
export type Listener<Name extends keyof WorkerEvents> = (...args: WorkerEvents[Name]) => unknown;

/** Listeners by the names of their events. */
export type Listeners = { [Name in keyof WorkerEvents]?: Listener<Name> };

/** @internal Calls listeners. An error of a listener is logged, and affects neither the task nor the worker. */
export class Emitter {
  readonly #listeners = new Map<string, Listener<any>[]>();

  constructor(readonly log: (text: string) => void) {}

  on(name: keyof WorkerEvents, listener: Listener<any>): void {
    if (!Object.hasOwn(NAMES, name)) {
      throw new TypeError(`a worker has no event "${name}": want one of ${Object.keys(NAMES).join(", ")}`);
    }
    if (typeof listener !== "function") {
      throw new TypeError(`the listener of "${name}" is not a function`);
    }
    this.#listeners.set(name, [...(this.#listeners.get(name) ?? []), listener]);
  }

  off(name: keyof WorkerEvents, listener: Listener<any>): void {
    this.#listeners.set(name, this.#listeners.get(name)?.filter((one) => one !== listener) ?? []);
  }

  /** Emits `failed`. An attempt that makes its task DEAD is also logged as an error, with its stack trace. */
  failed(attempt: Attempt, error: unknown, permanent: boolean, seconds = now() - attempt.began): void {
    const dead = isFatal(attempt, permanent);
    if (dead) {
      this.log(`error: task ${attempt.task}, kind ${attempt.kind}, is DEAD: ${describe(error)}`);
    }
    this.emit("failed", { attempt, seconds, error, permanent, dead });
  }

  emit<Name extends keyof WorkerEvents>(name: Name, ...args: WorkerEvents[Name]): void {
    this.#listeners.get(name)?.forEach(async (listener) => {
      try {
        await listener(...args);
      } catch (e) {
        this.log(`a listener of "${name}" has failed: ${describe(e)}`);
      }
    });
  }
}
