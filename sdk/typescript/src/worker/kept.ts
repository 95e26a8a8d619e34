/** A handler that stays in memory while its task is suspended. */

import type { Json } from "../core/values.js";
import type { Attempt, Suspended, Teller } from "../handler/attempt.js";
import { WINDOW } from "../handler/output-buffer.js";
import type { SuspendAnswer } from "../workflow/protocols.js";

/** @internal The keeper of a handler. */
export interface KeptOwner {
  /** Asks for the next attempt, and reports whether one will follow. */
  wake(): Promise<boolean>;
  /** The handler has written so many more bytes. */
  buffered?(bytes: number): void;
  /** The handler is resumed or dropped. */
  ended(answer: SuspendAnswer): void;
}

/** @internal A handler between two attempts. It holds the handler's progress and output for the next one. */
export class KeptHandler implements Suspended {
  #progress: [state: Json, message: string] | undefined;
  readonly #output: Parameters<Teller["write"]>[] = [];
  #outputSize = 0;
  #waking = false;
  #ended = false;

  constructor(
    readonly attempt: Attempt,
    readonly owner: KeptOwner,
  ) {}

  progress(state: Json, message: string): void {
    this.#progress = [state, message];
  }

  write(data: Uint8Array, stderr: boolean, skipped?: number): void {
    if (!this.#ended) {
      this.#output.push([Buffer.from(data), stderr, skipped]);
      this.#outputSize += data.length;
      if (this.#outputSize > WINDOW) {
        void this.wake();
      }
      this.owner.buffered?.(data.length);
    }
  }

  /** Asks for the next attempt. */
  async wake(): Promise<void> {
    if (!this.#waking && !this.#ended) {
      this.#waking = true;
      const follows = await this.owner.wake();
      if (!follows) {
        this.drop();
      }
    }
  }

  /** Ends the handler, unless it has been resumed. */
  drop(): void {
    this.#end({ dropped: {} });
  }

  resume(assignment: Json): void {
    const { attempt } = this;
    void attempt.flow; // the middleware of an isolated handler may need the first assignment's steps later
    attempt.kept = attempt.live = attempt.output = undefined;
    attempt.follow(assignment);
    this.#output.forEach((piece) => attempt.teller.write(...piece));
    if (this.#progress) {
      attempt.teller.progress(...this.#progress);
    }
    this.#end({ assignment });
  }

  #end(answer: SuspendAnswer): void {
    if (!this.#ended) {
      this.#ended = true;
      this.#output.length = 0;
      this.owner.ended(answer);
    }
  }
}
