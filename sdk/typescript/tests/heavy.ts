/** Handlers that compute, and a worker for them. It is also bundled, so it has no top-level await. */

import { execSync, spawn } from "node:child_process";
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { isMainThread } from "node:worker_threads";

import { type Attempt, Client, Permanent, RetryAfter, task, work } from "taskraft";

/** Blocks the thread as a computation does, without using a core. */
export function block(seconds: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000 * seconds);
}

let blockingRuns = 0;

export const blocking = task("blocking", { queue: "heavy", maxAttempts: 1 }, async (seconds: number) => {
  await Promise.resolve(); // so that the worker cannot let the event loop turn between two of them
  block(seconds);
  return ++blockingRuns;
});

let trip = (): void => undefined; // makes what an earlier task has left behind throw

async function handle({ act, file = "" }: { act: string; file?: string }, attempt: Attempt): Promise<unknown> {
  switch (act) {
    case "await":
      return new Client({ masters: [file] }).task(Number(attempt.labels.awaited)).result();
    case "contradict": {
      const { answer, reject } = await attempt.nextRequest("add");
      await (existsSync(file) ? answer(1) : reject("not yet"));
      return attempt.waitSignal("end");
    }
    case "spin":
      appendFileSync(file, `${process.pid}\n`);
      for (;;) {
        block(0.02);
        appendFileSync(file, ".");
      }
    case "shell":
      return execSync(`echo $$ > ${file}; exec sleep 600`);
    case "detach":
    case "detach and obey":
      spawn("sh", ["-c", `sleep 600 & echo $! > ${file}; wait`], { detached: true, stdio: "ignore" });
      return pause(600_000, null, act === "detach" ? {} : { signal: attempt.signal });
    case "obey":
      attempt.write("waiting");
      await new Promise((resolve) => attempt.signal.addEventListener("abort", resolve));
      appendFileSync(file, attempt.signal.reason.why);
      throw attempt.signal.reason;
    case "steps": {
      const first = await attempt.step("first", () => attempt.number);
      await attempt.sleep("nap", 0.01);
      return [first, attempt.number, await attempt.waitSignal("go")];
    }
    case "saga":
      return attempt.saga(async (onFailure) => {
        await attempt.step("charge", () => appendFileSync(file, "charge "));
        onFailure("refund", () => appendFileSync(file, "refund"));
        await attempt.waitSignal("approve");
      });
    case "slow saga":
      return attempt.saga(async (onFailure) => {
        await attempt.step("charge", () => {
          appendFileSync(file, "begin ");
          while (!existsSync(`${file} answered`)) {
            block(0.01);
          }
          appendFileSync(file, "charge ");
        });
        onFailure("refund", () => appendFileSync(file, "refund"));
        await attempt.step("ship", () => appendFileSync(file, "ship "));
      });
    case "failing step":
      await attempt.step("validate", () => 1);
      return attempt.step("book", () => Promise.reject(new Error("broken")));
    case "hanging step":
      await attempt.step("validate", () => 1);
      return attempt.step("book", () => {
        while (!existsSync(file)) {
          block(0.01);
        }
      });
    case "requests": {
      await attempt.publish("status", "open");
      const request = await attempt.nextRequest<number, number>("double");
      await attempt.step("work", () => attempt.publish("progress", 50));
      return request.answer(2 * request.value);
    }
    case "permanent":
      throw new Permanent("no", { cause: new RangeError("too far") });
    case "later":
      if (attempt.number === 1) {
        throw new RetryAfter(0.01);
      }
      return attempt.number;
    case "error":
      throw new SyntaxError("outer", { cause: new Error("inner") });
    case "causes": {
      const refused = Object.assign(new TypeError("refused"), { code: "ECONNREFUSED" });
      const outer = new Error("fetch failed", { cause: new AggregateError([refused, "text"], "all") });
      refused.cause = outer;
      throw outer;
    }
    case "sloppy":
      void new Promise<void>((resolve) => (trip = resolve)).then(() => Promise.reject(new Error("forgotten")));
      return null;
    case "next":
      trip();
      process.send?.(null);
      return pause(50, "unharmed");
    case "uncaught":
      void Promise.reject(new Error("its own"));
      return pause(60_000);
    case "exit":
      return process.exit(7);
    default:
      return { pid: process.pid, isMainThread };
  }
}

const module = typeof __filename === "string" && __filename.endsWith(".cjs") ? __filename : import.meta.url;
export const inThread = task("in-thread", { queue: "heavy", maxAttempts: 1, isolate: "thread", module }, handle);
export const inProcess = task("in-process", { queue: "heavy", maxAttempts: 1, isolate: "process", module }, handle);

if (process.env.HEAVY_WORKER) {
  void work([blocking, inThread, inProcess], { ttl: 2 });
}
