/** A handler's submit of its own unique key, which creates the successor of its task. */

import { lacks, SUCCESSORS } from "../core/feature.js";
import { notice } from "../core/log.js";
import { runningTask } from "../core/tracking.js";
import type { Json } from "../core/values.js";
import type { Call } from "../tasks/call.js";
import type { Submitted } from "../tasks/submitted.js";

/** @internal Names the task whose handler is calling in a spec with a unique key, and returns the spec. */
export function withSubmitter(spec: Json, cluster: string): Json {
  const caller = spec.uniqueKey ? runningTask() : undefined;
  if (caller?.cluster === cluster && caller.level >= SUCCESSORS) {
    spec.submittedBy = String(caller.task);
  }
  return spec;
}

/** @internal Warns if a handler's submit has returned the handler's own task, so that no successor will run. */
export function warnOfOwnTask(call: Call<unknown>, submitted: Submitted<unknown>): void {
  const caller = submitted.existing && !submitted.replaced ? runningTask() : undefined;
  if (caller?.task === submitted.id && caller.cluster === submitted.cluster) {
    const cause = call.options.requestId ? "requestId: give each run its own" : `uniqueKey: ${lacks("a successor with the same key", SUCCESSORS)}`;
    notice(`a task of kind ${call.kind} was not submitted, because the task that submits it has its ${cause}`);
  }
}
