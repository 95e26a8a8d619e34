/** A program that is a worker and nothing else. */

import type { Duration } from "../core/durations.js";
import { HandlerStuck } from "../core/errors.js";
import { now } from "../core/pause.js";
import { shared } from "../core/shared.js";
import type { Task } from "../handler/task.js";
import { afterContinuation } from "./continuation.js";
import { trackSubprocesses } from "./subprocesses.js";
import { Worker, type WorkerOptions } from "./worker.js";

const SIGNALS = { SIGTERM: 15, SIGINT: 2 } as const;

/**
 * Runs tasks until SIGTERM or SIGINT. Then it takes no more, lets handlers end for `drainTimeout`, and
 * hands back the rest. A second signal tells the handlers to end now, and a third ends the process.
 *
 * A handler that ignores its signal does not keep the process alive: the process exits once the code after `work` has
 * finished, unless the program has its own listener of the signal. After `exitWhenStuck`, it rejects with
 * `HandlerStuck`, and the process exits in the same way, with status 1. Under Node, the subprocesses of such a handler
 * are killed before its task is handed back.
 */
export function work(tasks: readonly Task<any, unknown>[], options?: WorkerOptions<Duration>): Promise<void>;
export function work(tasks: readonly Task<any, unknown>[], options?: WorkerOptions): Promise<void>;
export async function work(tasks: readonly Task<any, unknown>[], options: WorkerOptions<Duration> = {}): Promise<void> {
  if (shared.isolate) {
    shared.isolate.loaded(); // an isolated handler's module is the worker's program, as in a bundle
    return new Promise(() => undefined);
  }
  const worker = new Worker(tasks, options);
  trackSubprocesses();
  const haste = new AbortController();
  let count = 0;
  let last = -Infinity;
  let ownsProcess = false;
  let ask: () => void = () => undefined;
  const asked = new Promise<void>((resolve) => (ask = resolve));
  const heard = (signal: NodeJS.Signals): void => {
    if (now() - last < 0.5) {
      return; // service managers and shells may send the same one twice
    }
    last = now();
    ownsProcess = process.listenerCount(signal) === 1;
    if (++count > 2) {
      process.exit(128 + SIGNALS[signal as keyof typeof SIGNALS]);
    } else if (count > 1) {
      haste.abort();
    }
    ask();
  };
  const names = Object.keys(SIGNALS) as (keyof typeof SIGNALS)[];
  names.forEach((signal) => process.prependListener(signal, heard)); // first, so that it can count listeners added with once
  try {
    await Promise.race([asked, worker.done]);
  } finally {
    await worker
      .stop(haste.signal)
      .finally(() => names.forEach((signal) => process.off(signal, heard)))
      .catch(rethrowAndExitIfStuck);
  }
  if (ownsProcess && worker.abandoned().length > 0) {
    await afterContinuation(() => exitIfHandlersRun(worker));
  }
}

/** Rethrows the error of a shutdown. A program that catches `HandlerStuck` still exits, so that its supervisor restarts it. */
async function rethrowAndExitIfStuck(error: unknown): Promise<never> {
  if (error instanceof HandlerStuck && process.listenerCount("SIGTERM") === 0) {
    await afterContinuation(() => process.exit(1));
  }
  throw error;
}

/** Ends the process if a handler would otherwise keep it alive. Its task is handed back at the exit. */
function exitIfHandlersRun(worker: Worker): void {
  const tasks = worker.abandoned();
  if (tasks.length > 0) {
    worker.writeLog(`exiting, because the handlers of these tasks are still running: ${tasks.join(", ")}`);
    process.exit();
  }
}
