/** Forwards the output of an isolated handler to its worker. */

import { OutputBuffer, WINDOW_BYTES } from "../handler/output-buffer.js";
import { base64, PIECE_OVERHEAD_BYTES } from "../handler/output-queue.js";

/** A chunk of output that an isolate sends to the worker. */
export interface Relayed {
  /** The bytes of the chunk, in base64. */
  output: string;
  stderr: boolean;
  /** The number of bytes that were dropped before this chunk. */
  skipped: number;
  /** The flow-control credit that the worker must return once it has buffer space, or 0 if the relay needs none. */
  credit: number;
}

/**
 * Sends a handler's output to the worker synchronously, because the handler may never yield to the event loop. If the
 * task requires complete output, credit-based flow control limits the bytes in flight.
 */
export class Relay {
  readonly buffer = new OutputBuffer(true);
  #credit = WINDOW_BYTES;
  #offset = 0;
  #emptied = (): void => undefined;

  constructor(
    readonly complete: boolean,
    readonly send: (message: Relayed) => void,
  ) {}

  write(data: Uint8Array, stderr: boolean): void {
    if (this.complete) {
      this.buffer.write(data, stderr);
      this.#pump();
    } else {
      this.send({ output: base64({ data }), stderr, skipped: 0, credit: 0 });
    }
  }

  grant(credit: number): void {
    this.#credit += credit;
    this.#pump();
  }

  /** Waits until all output has been sent to the worker. */
  async close(): Promise<void> {
    this.buffer.close();
    await new Promise<void>((resolve) => {
      this.#emptied = resolve;
      this.#pump();
    });
  }

  #pump(): void {
    while (this.#credit > 0 && this.buffer.unsent) {
      for (const piece of this.buffer.take(this.#credit)) {
        if (piece.last) {
          this.buffer.discard();
        } else {
          const credit = piece.data.length + PIECE_OVERHEAD_BYTES;
          this.send({ output: base64(piece), stderr: piece.stderr, skipped: piece.offset - this.#offset, credit });
          this.#offset = piece.offset + piece.data.length;
          this.#credit -= credit;
        }
      }
    }
    if (this.buffer.done) {
      this.#emptied();
    }
  }
}
