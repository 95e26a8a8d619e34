/** A map whose entries expire. */

import { AsyncResource } from "node:async_hooks";
import { clearTimeout, setTimeout } from "node:timers";

/** Notes by task. Their timers do not keep the process alive. */
export class ExpiringNotes<Note> {
  readonly #entries = new Map<number, { note: Note; timer: NodeJS.Timeout }>();
  /** A timer would otherwise retain the async context of its caller, and with that a dropped handler. */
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

  /** The oldest first. */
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
