/** How a worker takes part in inline mode, which has no masters to give it tasks. */

import type { AnyTask } from "../handler/execute.js";
import type { Runner } from "./runner.js";

/** @internal What a worker can run in inline mode. */
export interface InlineWorker {
  readonly queues: readonly string[];
  /** The definitions, by kind. */
  readonly tasks: ReadonlyMap<string, AnyTask>;
  /** Has the worker's middleware and listeners. */
  readonly runner: Runner;
}

/** @internal The part of inline mode's masters that workers use. */
export interface InlineHost {
  /** Gives the worker its tasks until `stopped` fires. It returns when those that were only recorded have run. */
  serve(worker: InlineWorker, stopped: AbortSignal): Promise<void>;
}

/** @internal Reports whether a client's masters are those of inline mode. */
export function isInlineHost(masters: object): masters is InlineHost {
  return "serve" in masters;
}
