/** Defines how a worker gets its tasks in inline mode, which has no masters to assign them. */

import type { AnyTask } from "../handler/execute.js";
import type { Runner } from "./runner.js";

/** @internal A worker as inline mode sees it: the queues and the tasks that the worker handles. */
export interface InlineWorker {
  readonly queues: readonly string[];
  /** The worker's task definitions, by kind. */
  readonly tasks: ReadonlyMap<string, AnyTask>;
  /** Runs handlers with the worker's middleware and listeners. */
  readonly runner: Runner;
}

/** @internal The part of inline mode's masters that workers use. */
export interface InlineHost {
  /**
   * Gives the worker its tasks until `stopped` fires. The promise resolves when the tasks that were waiting for a
   * handler have run.
   */
  serve(worker: InlineWorker, stopped: AbortSignal): Promise<void>;
}

/** @internal Reports whether a client's masters are the stand-in of inline mode. */
export function isInlineHost(masters: object): masters is InlineHost {
  return "serve" in masters;
}
