/** The threads and processes of a worker's isolated handlers. */

import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

import { after, now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import type { AnyTask } from "../handler/execute.js";
import { Isolate } from "./isolate.js";

const KEEP_IDLE = 60; // seconds
const CLOSE_TIME = 5; // seconds

/** Starts an isolate when no idle one has the task's module, so the worker's slots limit how many are busy. */
export class Isolates {
  readonly #all = new Set<Isolate>();
  readonly #idle = new Map<string, { isolate: Isolate; disarm(): void }[]>(); // by kind of isolate and module

  constructor(readonly log: (text: string) => void) {}

  async execute({ handling }: AnyTask, attempt: Attempt, assignment: Json): Promise<unknown> {
    const given = String(handling.module);
    const module = /^file:/.test(given) ? given : pathToFileURL(resolve(given)).href;
    const key = `${handling.isolate} ${module}`;
    const idle = (this.#idle.get(key) ?? []).filter(({ isolate, disarm }) => isolate.usable || disarm());
    this.#idle.set(key, idle);
    const reused = idle.pop();
    reused?.disarm();
    const isolate = reused?.isolate ?? this.#start(handling.isolate!, module);
    try {
      return await isolate.execute(attempt, assignment);
    } finally {
      if (isolate.usable) {
        const idleTime = Math.max(KEEP_IDLE, isolate.neededUntil - now());
        this.#idle.get(key)?.push({ isolate, disarm: after(idleTime, () => void isolate.close()) });
      }
    }
  }

  /** Ends all of them. It does not wait long for a thread that hangs in native code. */
  async close(): Promise<void> {
    [...this.#idle.values()].flat().forEach(({ disarm }) => disarm());
    this.#idle.clear();
    const over = new AbortController();
    await Promise.race([Promise.all([...this.#all].map((isolate) => isolate.close())), pause(CLOSE_TIME, over.signal)]);
    over.abort();
  }

  #start(how: "thread" | "process", module: string): Isolate {
    const isolate = new Isolate(how, module, this.log);
    this.#all.add(isolate);
    void isolate.exited.then(() => this.#all.delete(isolate));
    return isolate;
  }
}
