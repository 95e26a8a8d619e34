/** Provides a map whose entries expire. */

import { AsyncResource } from "node:async_hooks";
import { clearTimeout, setTimeout } from "node:timers";

/** Maps task ids to values (notes) that each expire after their own time. The timers do not keep the process alive. */
export class ExpiringNotes<Note> {
  readonly #entries = new Map<number, { note: Note; timer: NodeJS.Timeout }>();
  /**
   * The async context in which the timers are created. A timer would otherwise retain its caller's context, and so keep
   * an abandoned handler in memory.
   */
  readonly #context = new AsyncResource("taskraft");

  constructor(readonly expired?: (task: number, note: Note) => void) {}

  get(task: number): Note | undefined {
    return this.#entries.get(task)?.note;
  }

  set(task: number, note: Note, seconds: number): void {
    this.delete(task);
    const timer = this.#context.runInAsyncScope(() => setTimeout(this.#expire, 1000 * seconds, task).unref());
    this.#entries.set(task, { note, timer });
  }

  delete(task: number): void {
    clearTimeout(this.#entries.get(task)?.timer);
    this.#entries.delete(task);
  }

  /** Returns the ids of the tasks that have a note, the oldest note first. */
  tasks(): Iterable<number> {
    return this.#entries.keys();
  }

  clear(): void {
    this.#entries.forEach((_, task) => this.delete(task));
  }

  readonly #expire = (task: number): void => {
    const note = this.get(task)!;
    this.#entries.delete(task);
    this.expired?.(task, note);
  };
}
