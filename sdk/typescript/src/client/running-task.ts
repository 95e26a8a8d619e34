/** Supports successors. When a handler submits a task with its own task's unique key, the new task is its successor. */

import { lacks, SUCCESSORS } from "../core/feature.js";
import { notice } from "../core/log.js";
import { runningTask } from "../core/tracking.js";
import type { Json } from "../core/values.js";
import type { Call } from "../tasks/call.js";
import type { Submitted } from "../tasks/submitted.js";

/**
 * @internal Records the calling handler's task as `submittedBy` in a spec that has a unique key. Returns the same spec.
 */
export function withSubmitter(spec: Json, cluster: string): Json {
  const caller = spec.uniqueKey ? runningTask() : undefined;
  if (caller?.cluster === cluster && caller.level >= SUCCESSORS) {
    spec.submittedBy = String(caller.task);
  }
  return spec;
}

/**
 * @internal Warns if a handler's submit has created no task, because it was taken for a duplicate of the handler's own
 * task.
 */
export function warnOfOwnTask(call: Call<unknown>, submitted: Submitted<unknown>): void {
  const caller = submitted.existing && !submitted.replaced ? runningTask() : undefined;
  if (caller?.task === submitted.id && caller.cluster === submitted.cluster) {
    const cause = call.options.requestId ? "requestId: give each run its own" : `uniqueKey: ${lacks("a successor with the same key", SUCCESSORS)}`;
    notice(`a task of kind ${call.kind} was not submitted, because the task that submits it has its ${cause}`);
  }
}
