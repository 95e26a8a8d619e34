/**
 * Which task's handler is calling the client, for the warnings that a task's own unique key has swallowed its successor,
 * and that all slots wait for other tasks.
 *
 * Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process. So only these attempts are tracked:
 * the first ones of each kind, and all of a kind that this process has since submitted with a unique key, or whose
 * handler has waited for another task.
 */

import { AsyncLocalStorage } from "node:async_hooks";

import { shared } from "./shared.js";

/** How many attempts of a kind are tracked before it counts as one that needs no tracking. */
export const FIRST_ATTEMPTS = 100;

export interface RunningTask {
  readonly task: number;
  readonly cluster: string;
  /** Weak, because a socket that the handler has opened keeps its context alive. */
  readonly attempt?: WeakRef<TrackedAttempt>;
}

interface TrackedAttempt {
  readonly task: number;
  readonly cluster: string;
  readonly kind: string;
  countTaskWaits(change: number): void;
}

/** @internal */
interface TaskTracking {
  readonly storage: AsyncLocalStorage<RunningTask>;
  /** How many more attempts are tracked, by kind. */
  readonly attemptsLeft: Map<string, number>;
  /** How many tracked handlers are running. */
  handlers: number;
}

/** @internal */
declare module "./shared.js" {
  interface Shared {
    taskTracking?: TaskTracking;
  }
}

const tracking: TaskTracking = (shared.taskTracking ??= { storage: new AsyncLocalStorage(), attemptsLeft: new Map(), handlers: 0 });

/** @internal Reports whether the next attempt of a kind is tracked. If so, call `endTracking` when its handler has ended. */
export function beginTracking(kind: string): boolean {
  const left = tracking.attemptsLeft.get(kind) ?? FIRST_ATTEMPTS;
  if (left === 0) {
    return false;
  }
  tracking.attemptsLeft.set(kind, left - 1);
  tracking.handlers++;
  return true;
}

/** @internal Disables the storage after the last tracked handler. */
export function endTracking(): void {
  tracking.handlers--;
  if (tracking.handlers === 0 && !process.versions.bun && !process.versions.deno) {
    tracking.storage.disable();
  }
}

/** @internal Calls the handler of a tracked attempt, so that its calls of a client know its task. */
export function asRunningTask<T>(attempt: TrackedAttempt, handler: () => T): T {
  return tracking.storage.run({ task: attempt.task, cluster: attempt.cluster, attempt: new WeakRef(attempt) }, handler);
}

/** @internal Returns the task whose handler is calling, if that attempt is tracked. */
export function runningTask(): RunningTask | undefined {
  return tracking.storage.getStore();
}

/** @internal Tracks all further attempts of a kind, if this process handles it. */
export function keepTracking(kind: string): void {
  if (tracking.attemptsLeft.has(kind)) {
    tracking.attemptsLeft.set(kind, Infinity);
  }
}

/** @internal Wraps a client's wait for another task. If the caller is a handler, it occupies a slot meanwhile. */
export function waitingForTask<T>(wait: Promise<T>): Promise<T> {
  const attempt = runningTask()?.attempt?.deref();
  if (!attempt) {
    return wait;
  }
  keepTracking(attempt.kind);
  attempt.countTaskWaits(1);
  return wait.finally(() => attempt.countTaskWaits(-1));
}
