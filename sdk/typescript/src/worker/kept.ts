/** Represents a kept handler, which is a handler that stays in memory while its task is suspended. */

import type { Json } from "../core/values.js";
import type { Attempt, Suspended, Teller } from "../handler/attempt.js";
import { WINDOW_BYTES } from "../handler/output-buffer.js";
import type { SuspendAnswer } from "../workflow/protocols.js";

/** @internal The callbacks through which a suspended handler in memory notifies the object that manages it. */
export interface KeptOwner {
  /** Asks the masters for the task's next attempt. Returns true if an attempt will follow. */
  wake(): Promise<boolean>;
  /** Called when the handler has buffered `bytes` more bytes of output. */
  buffered?(bytes: number): void;
  /** Called when the handler is resumed or dropped. */
  ended(answer: SuspendAnswer): void;
}

/**
 * @internal A handler that waits in memory between two attempts. It buffers the handler's progress and output for the
 * next attempt.
 */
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
      if (this.#outputSize > WINDOW_BYTES) {
        void this.wake();
      }
      this.owner.buffered?.(data.length);
    }
  }

  /** Asks for the task's next attempt, and drops the handler if no attempt will follow. */
  async wake(): Promise<void> {
    if (!this.#waking && !this.#ended) {
      this.#waking = true;
      const follows = await this.owner.wake();
      if (!follows) {
        this.drop();
      }
    }
  }

  /** Drops the handler, unless it has already been resumed. */
  drop(): void {
    this.#end({ dropped: {} });
  }

  resume(assignment: Json): void {
    const { attempt } = this;
    // Create the workflow state now, because an isolated handler's middleware may later need the steps of the first
    // assignment.
    void attempt.flow;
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
