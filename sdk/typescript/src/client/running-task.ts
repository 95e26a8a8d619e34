/** The warning that a task's own unique key has swallowed its successor. */

import { notice } from "../core/log.js";
import { keepTracking, runningTask, type RunningTask } from "../core/tracking.js";
import type { Call } from "../tasks/call.js";
import type { Submitted } from "../tasks/submitted.js";

/** Precedes a submit, and returns the task whose handler makes it, if that attempt is tracked. */
export function noteSubmit(calls: readonly Call<unknown>[]): RunningTask | undefined {
  for (const { kind, options } of calls) {
    if (options.uniqueKey) {
      keepTracking(kind);
    }
  }
  return runningTask();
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
