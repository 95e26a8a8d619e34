/** Isolated handlers whose definitions choose the errors to retry. */

import { type Attempt, task } from "taskraft";

export class Flaky extends Error {}
export class Invalid extends Error {}

function handle(act: string, attempt: Attempt): string {
  if (act === "invalid") {
    throw new Invalid("no such account");
  }
  if (act === "name") {
    return attempt.requestId;
  }
  if (attempt.number > 1) {
    return `attempt ${attempt.number}`;
  }
  if (act === "exit") {
    process.exit(7);
  }
  throw new Flaky("try again");
}

const options = { queue: "picky", backoff: [0.001, 0.001], retryOn: Flaky, module: import.meta.url } as const;
export const inThread = task("picky-thread", { ...options, isolate: "thread" }, handle);
export const inProcess = task("picky-process", { ...options, isolate: "process" }, handle);
