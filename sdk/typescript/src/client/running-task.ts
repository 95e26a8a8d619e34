/** Which task's handler is calling the client. */

import { AsyncLocalStorage } from "node:async_hooks";

import { warn } from "../core/log.js";
import { shared } from "../core/shared.js";
import type { Call } from "../tasks/call.js";
import type { Submitted } from "../tasks/submitted.js";

/** @internal */
export interface RunningTask {
  readonly task: number;
  readonly cluster: string;
}

/** @internal */
declare module "../core/shared.js" {
  interface Shared {
    /** Has the task of the handler that is running. */
    runningTask?: AsyncLocalStorage<RunningTask>;
  }
}

/** @internal Calls the handler of a task, so that its submits know that task. */
export function asRunningTask<T>({ task, cluster }: RunningTask, handler: () => T): T {
  shared.runningTask ??= new AsyncLocalStorage();
  return shared.runningTask.run({ task, cluster }, handler);
}

/** @internal Warns if a handler's submit was dropped because the handler's own task holds the unique key. */
export function warnOfOwnKey(call: Call<unknown>, submitted: Submitted<unknown>): void {
  if (!submitted.existing || submitted.replaced || !call.options.uniqueKey) {
    return;
  }
  const running = shared.runningTask?.getStore();
  if (running?.task === submitted.id && running.cluster === submitted.cluster) {
    const remedy = 'submit these tasks with uniqueUntil: "start", or with onExisting: "replace"';
    warn(`a task of kind ${call.kind} was not submitted, because the task that submits it holds its uniqueKey: ${remedy}`);
  }
}
