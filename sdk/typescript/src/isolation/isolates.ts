/** Pools the threads and processes (isolates) that run a worker's isolated handlers. */

import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

import { after, now, onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import type { AnyTask } from "../handler/execute.js";
import { Isolate } from "./isolate.js";

/** How long an idle isolate is retained for reuse. */
const IDLE_SECONDS = 60;
/** How long `close` waits for the isolates to exit. */
const CLOSE_TIMEOUT_SECONDS = 5;
/** The seconds that an isolate gets for its imports, unless its task's timeout is longer. */
const START_TIMEOUT = 600;
/** The fraction of its timeout that an attempt may lose while its isolate starts. */
const MAX_START_FRACTION = 0.01;

/**
 * A pool of isolates. It starts an isolate whenever no idle isolate has the task's module. Only the worker's slots
 * limit the number of busy isolates.
 */
export class Isolates {
  readonly #all = new Set<Isolate>();
  /** The idle isolates, by their type (thread or process) and module. */
  readonly #idle = new Map<string, { isolate: Isolate; disarm(): void }[]>();
  readonly #reserved = new Map<Attempt, Isolate>();

  constructor(readonly log: (text: string) => void) {}

  /**
   * Reserves an isolate for an attempt until `unreserve`, and waits for the isolate to start.
   *
   * The attempt's timeout keeps running on the masters during the wait. Returns false if the start has used too much of
   * that timeout. The caller must then release the attempt, so that the task is assigned again with its full timeout.
   */
  async reserve(task: AnyTask, attempt: Attempt): Promise<boolean> {
    const isolate = this.#take(task, attempt);
    this.#reserved.set(attempt, isolate);
    if (!isolate.isStarting) {
      return true;
    }
    const began = now();
    // Releasing the attempt would not extend a final deadline, so the wait has no limit in that case.
    const timeout = attempt.assignment.timeout_is_final ? Infinity : attempt.deadline - began;
    const over = new AbortController();
    const ignore = onAbort(attempt.stopSignal, () => over.abort());
    await Promise.race([isolate.started, pause(timeout / 2, over.signal)]);
    ignore();
    over.abort();
    return !isolate.isStarting && (isolate.startError !== undefined || now() - began <= MAX_START_FRACTION * timeout);
  }

  /** Returns the reserved isolate to the pool, if the attempt's handler has not used it. */
  unreserve(task: AnyTask, attempt: Attempt): void {
    const isolate = this.#reserved.get(attempt);
    this.#reserved.delete(attempt);
    if (isolate) {
      this.#returnToPool(task, isolate);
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
      this.#returnToPool(task, isolate);
    }
  }

  /**
   * Returns an idle isolate, preferably an isolate that has finished starting. Starts a new isolate if none is idle.
   */
  #take(task: AnyTask, attempt: Attempt): Isolate {
    const key = poolKey(task);
    const idle = (this.#idle.get(key) ?? []).filter(({ isolate, disarm }) => isolate.usable || disarm());
    this.#idle.set(key, idle);
    const started = idle.findLastIndex(({ isolate }) => !isolate.isStarting);
    const [reused] = idle.splice(started, 1); // if none has started, the index -1 takes the last isolate
    reused?.disarm();
    return reused?.isolate ?? this.#start(task, Math.max(START_TIMEOUT, attempt.deadline - now()));
  }

  #returnToPool(task: AnyTask, isolate: Isolate): void {
    if (isolate.usable) {
      const idleTime = Math.max(IDLE_SECONDS, isolate.neededUntil - now());
      this.#idle.get(poolKey(task))?.push({ isolate, disarm: after(idleTime, () => void isolate.close()) });
    }
  }

  /** Closes all isolates. The wait is bounded, because a thread that hangs in native code cannot be terminated. */
  async close(): Promise<void> {
    [...this.#idle.values()].flat().forEach(({ disarm }) => disarm());
    this.#idle.clear();
    const over = new AbortController();
    await Promise.race([Promise.all([...this.#all].map((isolate) => isolate.close())), pause(CLOSE_TIMEOUT_SECONDS, over.signal)]);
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

function poolKey(task: AnyTask): string {
  return `${task.handling.isolate} ${moduleUrl(task)}`;
}
