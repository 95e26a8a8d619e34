/**
 * Tracks which task's handler is running the current code. The client uses this to create a task's successor and to
 * count a handler's waits for other tasks. The worker uses it to distinguish a slow handler from a hung handler.
 */

import { AsyncLocalStorage } from "node:async_hooks";

import { shared } from "./shared.js";

export interface RunningTask {
  readonly task: number;
  readonly cluster: string;
  /** The feature level that the worker uses in this cluster. The cluster's own level may be higher. */
  readonly level: number;
  /**
   * The running attempt. The reference is weak, because a socket that the handler has opened keeps the async context
   * alive.
   */
  readonly attempt: WeakRef<TrackedAttempt>;
}

interface TrackedAttempt {
  readonly task: number;
  readonly cluster: string;
  idleSeconds: number;
  countTaskWaits(change: number): void;
}

/** @internal */
declare module "./shared.js" {
  interface Shared {
    runningTasks?: AsyncLocalStorage<RunningTask>;
  }
}

const storage = (shared.runningTasks ??= new AsyncLocalStorage());

/** @internal Calls the handler of an attempt in an async context in which `runningTask` returns the attempt's task. */
export function asRunningTask<T>(attempt: TrackedAttempt, level: number, handler: () => T): T {
  return storage.run({ task: attempt.task, cluster: attempt.cluster, level, attempt: new WeakRef(attempt) }, handler);
}

/** @internal Returns the task whose handler is running the current code, or undefined outside a handler. */
export function runningTask(): RunningTask | undefined {
  return storage.getStore();
}

/**
 * @internal Wraps a client's wait for another task. If the caller is a handler, the wait is counted on its attempt,
 * because the handler occupies a slot while it waits.
 */
export function waitingForTask<T>(wait: Promise<T>): Promise<T> {
  const attempt = runningTask()?.attempt.deref();
  if (!attempt) {
    return wait;
  }
  attempt.countTaskWaits(1);
  return wait.finally(() => attempt.countTaskWaits(-1));
}
