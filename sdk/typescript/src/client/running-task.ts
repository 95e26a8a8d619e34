/**
 * Which task's handler is calling the client, for the warning that a task's own unique key has swallowed its successor.
 *
 * Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process. So only these attempts are tracked:
 * the first ones of each kind, and all of a kind that this process has since submitted with a unique key.
 */

import { AsyncLocalStorage } from "node:async_hooks";

import { notice } from "../core/log.js";
import { shared } from "../core/shared.js";
import type { Call } from "../tasks/call.js";
import type { Submitted } from "../tasks/submitted.js";

/** How many attempts of a kind are tracked before it counts as one that submits no successor with a key. */
export const FIRST_ATTEMPTS = 100;

export interface RunningTask {
  readonly task: number;
  readonly cluster: string;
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
declare module "../core/shared.js" {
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

/** @internal Calls the handler of a tracked attempt, so that its submits know its task. */
export function asRunningTask<T>({ task, cluster }: RunningTask, handler: () => T): T {
  return tracking.storage.run({ task, cluster }, handler);
}

/** Precedes a submit, and returns the task whose handler makes it, if that attempt is tracked. */
export function noteSubmit(calls: readonly Call<unknown>[]): RunningTask | undefined {
  for (const { kind, options } of calls) {
    if (options.uniqueKey && tracking.attemptsLeft.has(kind)) {
      tracking.attemptsLeft.set(kind, Infinity);
    }
  }
  return tracking.storage.getStore();
}

/** @internal Warns if a handler's submit was dropped because the handler's own task holds the unique key. */
export function warnOfOwnKey(caller: RunningTask | undefined, call: Call<unknown>, submitted: Submitted<unknown>): void {
  if (!submitted.existing || submitted.replaced || !call.options.uniqueKey) {
    return;
  }
  if (caller?.task === submitted.id && caller.cluster === submitted.cluster) {
    const remedy = 'submit these tasks with uniqueUntil: "start", or with onExisting: "replace"';
    notice(`a task of kind ${call.kind} was not submitted, because the task that submits it holds its uniqueKey: ${remedy}`);
  }
}
