/** Defines and emits the lifecycle events of a worker. */

import { describe } from "../core/describe.js";
import { now } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import { isFatal } from "./report.js";

/**
 * The events of a worker, each with the arguments of its listeners. An attempt's events fire when its handler starts or
 * finishes, before the masters have the result. `seconds` is how long the attempt ran.
 */
export interface WorkerEvents {
  /** The masters have accepted the worker. */
  ready: [];
  /** An attempt has started. */
  started: [event: { attempt: Attempt }];
  /** The handler has returned `result`. */
  completed: [event: { attempt: Attempt; seconds: number; result: unknown }];
  /**
   * An attempt has failed. `permanent` is true if the error rules out a retry. Otherwise the task's `maxAttempts`
   * decides. `dead` is true if this failure makes the task DEAD.
   */
  failed: [event: { attempt: Attempt; seconds: number; error: unknown; permanent: boolean; dead: boolean }];
  /** One try of a step with a retry policy has failed. This does not fail the attempt. */
  stepFailed: [event: { attempt: Attempt; step: string; error: unknown }];
  /** The task has freed its slot to wait for a sleep, a signal, a child task or the delay of a Snooze. */
  suspended: [event: { attempt: Attempt; seconds: number }];
  /** The task returns to its queue, and the attempt does not count as a failure. */
  released: [event: { attempt: Attempt; seconds: number; error: unknown }];
  /** No master responds. The worker keeps trying. */
  disconnected: [error: Error];
  /** A master responds again after `disconnected`. */
  reconnected: [];
  /**
   * The worker has stopped with an error, and `done` rejects. The cause is a permanent rejection by the masters, an
   * internal error, an unusable `healthAddr`, or `exitWhenStuck`.
   */
  error: [error: Error];
  /** The graceful shutdown has started. */
  stopping: [];
  /** The worker has shut down. */
  stopped: [];
}

const EVENT_NAMES: Record<keyof WorkerEvents, true> = {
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

/** @internal Calls a worker's listeners. A listener's error is logged, and affects neither the task nor the worker. */
export class Emitter {
  readonly #listeners = new Map<string, Listener<any>[]>();

  constructor(readonly log: (text: string) => void) {}

  on(name: keyof WorkerEvents, listener: Listener<any>): void {
    if (!Object.hasOwn(EVENT_NAMES, name)) {
      throw new TypeError(`a worker has no event "${name}": want one of ${Object.keys(EVENT_NAMES).join(", ")}`);
    }
    if (typeof listener !== "function") {
      throw new TypeError(`the listener of "${name}" is not a function`);
    }
    this.#listeners.set(name, [...(this.#listeners.get(name) ?? []), listener]);
  }

  off(name: keyof WorkerEvents, listener: Listener<any>): void {
    this.#listeners.set(name, this.#listeners.get(name)?.filter((one) => one !== listener) ?? []);
  }

  /** Emits the event `failed`. If the failure makes the task DEAD, the error is also logged with its stack trace. */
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
