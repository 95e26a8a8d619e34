/** The threads and processes of a worker's isolated handlers. */

import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

import { after, now, onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import type { AnyTask } from "../handler/execute.js";
import { Isolate } from "./isolate.js";

const KEEP_IDLE = 60; // seconds
const CLOSE_TIME = 5; // seconds
const START_TIMEOUT = 600; // seconds for the imports of an isolate, unless its task's timeout is longer
const START_SHARE = 0.01; // of its timeout, an attempt may lose this much to the start of its isolate

/** Starts an isolate when no idle one has the task's module, so the worker's slots limit how many are busy. */
export class Isolates {
  readonly #all = new Set<Isolate>();
  readonly #idle = new Map<string, { isolate: Isolate; disarm(): void }[]>(); // by kind of isolate and module
  readonly #reserved = new Map<Attempt, Isolate>();

  constructor(readonly log: (text: string) => void) {}

  /**
   * Sets an isolate aside for an attempt until `unreserve`, and waits for its start. false: the attempt must be handed
   * back, because the masters' timeout runs meanwhile. The task then comes again with its whole timeout.
   */
  async reserve(task: AnyTask, attempt: Attempt): Promise<boolean> {
    const isolate = this.#take(task, attempt);
    this.#reserved.set(attempt, isolate);
    if (!isolate.isStarting) {
      return true;
    }
    const began = now();
    const timeout = attempt.assignment.timeout_is_final ? Infinity : attempt.deadline - began; // a deadline would not move
    const over = new AbortController();
    const ignore = onAbort(attempt.stopSignal, () => over.abort());
    await Promise.race([isolate.started, pause(timeout / 2, over.signal)]);
    ignore();
    over.abort();
    return !isolate.isStarting && (isolate.startError !== undefined || now() - began <= START_SHARE * timeout);
  }

  /** Frees the isolate of an attempt whose handler has not run. */
  unreserve(task: AnyTask, attempt: Attempt): void {
    const isolate = this.#reserved.get(attempt);
    this.#reserved.delete(attempt);
    if (isolate) {
      this.#keep(task, isolate);
    }
  }

  async execute(task: AnyTask, attempt: Attempt, assignment: Json): Promise<unknown> {
    const reserved = this.#reserved.get(attempt);
    this.#reserved.delete(attempt);
    // Middleware can run the handler twice, or delay it until the reserved isolate has died.
    const isolate = reserved && (reserved.usable || reserved.startError) ? reserved : this.#take(task, attempt);
    try {
      return await isolate.execute(attempt, assignment);
    } finally {
      this.#keep(task, isolate);
    }
  }

  /** Returns an idle isolate, if possible one that has started, or else a new one. */
  #take(task: AnyTask, attempt: Attempt): Isolate {
    const key = keyOf(task);
    const idle = (this.#idle.get(key) ?? []).filter(({ isolate, disarm }) => isolate.usable || disarm());
    this.#idle.set(key, idle);
    const started = idle.findLastIndex(({ isolate }) => !isolate.isStarting);
    const [reused] = idle.splice(started, 1); // -1 is the last one
    reused?.disarm();
    return reused?.isolate ?? this.#start(task, Math.max(START_TIMEOUT, attempt.deadline - now()));
  }

  #keep(task: AnyTask, isolate: Isolate): void {
    if (isolate.usable) {
      const idleTime = Math.max(KEEP_IDLE, isolate.neededUntil - now());
      this.#idle.get(keyOf(task))?.push({ isolate, disarm: after(idleTime, () => void isolate.close()) });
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

  #start(task: AnyTask, timeout: number): Isolate {
    const isolate = new Isolate(task.handling.isolate!, moduleUrl(task), timeout, this.log);
    this.#all.add(isolate);
    void isolate.exited.then(() => this.#all.delete(isolate));
    return isolate;
  }
}

function moduleUrl({ handling }: AnyTask): string {
  const given = String(handling.module);
  return /^file:/.test(given) ? given : pathToFileURL(resolve(given)).href;
}

function keyOf(task: AnyTask): string {
  return `${task.handling.isolate} ${moduleUrl(task)}`;
}
