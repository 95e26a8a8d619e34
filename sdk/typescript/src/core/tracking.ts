/**
 * Which task's handler is running the current code. The client needs that for a task's successor and for its waits, and
 * the worker to tell a slow handler from a hung one.
 */

import { AsyncLocalStorage } from "node:async_hooks";

import { shared } from "./shared.js";

export interface RunningTask {
  readonly task: number;
  readonly cluster: string;
  /** The cluster's feature level, as far as the worker has made use of it. */
  readonly level: number;
  /** Weak, because a socket that the handler has opened keeps its context alive. */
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

/** @internal Calls the handler of an attempt, so that its code knows its task. */
export function asRunningTask<T>(attempt: TrackedAttempt, level: number, handler: () => T): T {
  return storage.run({ task: attempt.task, cluster: attempt.cluster, level, attempt: new WeakRef(attempt) }, handler);
}

/** @internal Returns the task whose handler is calling. */
export function runningTask(): RunningTask | undefined {
  return storage.getStore();
}

/** @internal Wraps a client's wait for another task. If the caller is a handler, it occupies a slot meanwhile. */
export function waitingForTask<T>(wait: Promise<T>): Promise<T> {
  const attempt = runningTask()?.attempt.deref();
  if (!attempt) {
    return wait;
  }
  attempt.countTaskWaits(1);
  return wait.finally(() => attempt.countTaskWaits(-1));
}
