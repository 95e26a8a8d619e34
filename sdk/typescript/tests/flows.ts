/** Workflows for the tests of handlers that are kept alive. */

import { execFileSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, type TestContext } from "node:test";

import { type Attempt, connect, type HandlingOptions, Keys, type Options, type Submitted, type Task, task, Worker, type WorkerOptions } from "taskraft";
import { Master } from "taskraft/testing";
import { echo } from "./generated.js";
import { all, until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";

export const PATIENCE = { timeout: 60 };

let count = 0;

/** Gives the tests of a file one master. */
export function useMaster(): void {
  let master: Master;
  before(async () => {
    master = await Master.open({ program: TASKRAFT, port: MASTER });
    connect({ masters: [master.http] });
  });
  after(() => master.close());
}

/** Returns a task with a queue of its own. */
export function flow<Result>(handler: (attempt: Attempt) => Result | Promise<Result>, options: Options & HandlingOptions = {}): Task<undefined, Result> {
  const name = `flow-${count++}`;
  return task(name, { queue: name, maxAttempts: 1, ...options }, (_: undefined, attempt) => handler(attempt));
}

/** Starts a worker for one test, and collects its log. */
export function serve(t: TestContext, tasks: Task<any, unknown>[], options: WorkerOptions = {}): Worker & { lines: string[] } {
  const lines: string[] = [];
  const worker = new Worker([...tasks, echo], { log: (line) => lines.push(line), drainTimeout: "1s", ...options });
  t.after(() => worker.stop());
  return Object.assign(worker, { lines });
}

/** Submits a task, and waits until it is suspended. */
export async function park<Result>(waiting: Task<undefined, Result>): Promise<Submitted<unknown>> {
  const sent = await waiting.submit();
  await until(() => sent.parkedFor(), "the suspension");
  return sent;
}

export async function outputOf(sent: Submitted<unknown>): Promise<string> {
  return (await all(sent.output())).map(({ text }) => text).join("");
}

export function newKeys(): Keys {
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-keys-")), "keys.json");
  execFileSync(TASKRAFT, ["key", "sealing", file], { stdio: "ignore" });
  return Keys.read(file);
}

/** Hides a wait behind a promise that could be I/O. */
export function handMade<T>(wait: Promise<T>): Promise<T> {
  return new Promise((resolve) => void wait.then((value) => resolve(value)));
}

/** Runs one function at a time. Like p-limit, it starts the next before the caller has the outcome. */
export function eagerLimiter(): <T>(run: () => Promise<T>) => Promise<T> {
  const queue: (() => void)[] = [];
  const release = (): void => (queue.shift(), queue[0]?.());
  return (run) =>
    new Promise((resolve) => {
      const start = (): void => {
        const result = (async () => run())();
        result.then(release, release);
        resolve(result);
      };
      if (queue.push(start) === 1) {
        start();
      }
    });
}
