/** Handlers that are still running after their worker has stopped and requeued their tasks. */

import { setTimeout } from "node:timers";

import type { Attempt } from "../handler/attempt.js";

const MAX_TIMER = 2 ** 31 - 1; // milliseconds; a timer with a longer delay fires immediately

/**
 * @internal Logs a warning about the abandoned attempts whose handlers still run. With `exitAfter`, it instead ends the
 * process if one of them runs for that many more seconds.
 *
 * Exiting cannot be the default: nothing tells whether the handlers alone keep the process alive, or also the program's
 * own cleanup. The warning goes to the log, because a program may have made process warnings fatal.
 */
export function watchAbandoned(attempts: readonly Attempt[], exitAfter: number | undefined, log: (text: string) => void): void {
  const tasks = runningTasks(attempts);
  if (tasks.length === 0) {
    return;
  }
  if (exitAfter === undefined) {
    const remedy = "make them stop at their signal, call process.exit() after your cleanup, or set the option exitAfter";
    log(`warning: the handlers of these requeued tasks continue beside their next attempts: ${tasks.join(", ")}: ${remedy}`);
    return;
  }
  setTimeout(() => exitIfRunning(attempts, log), Math.min(1000 * exitAfter, MAX_TIMER)).unref();
}

function exitIfRunning(attempts: readonly Attempt[], log: (text: string) => void): void {
  const tasks = runningTasks(attempts);
  if (tasks.length > 0) {
    log(`exiting, because the handlers of these requeued tasks are still running: ${tasks.join(", ")}`);
    process.exit();
  }
}

function runningTasks(attempts: readonly Attempt[]): number[] {
  return attempts.filter((attempt) => attempt.running).map((attempt) => attempt.task);
}
