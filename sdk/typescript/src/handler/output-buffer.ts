/**
 * This module buffers the output of one attempt on its way from the handler to the masters.
 *
 * Output is called complete if all of it has to reach the masters' disks. Other output is best effort: bytes are
 * dropped if the handler writes faster than they can be sent.
 */

import { CHUNK_BYTES, type Piece, PIECE_OVERHEAD_BYTES, Pieces } from "./output-queue.js";
import { Spool } from "./output-spool.js";

/** The default for how many bytes of one attempt's output may wait in memory to be sent. */
export const WINDOW_BYTES = 1 << 20;

/** How many bytes of one attempt's output the masters are assumed to store, until they report their limit. */
const MAX_STORED_BYTES = 1 << 30;

/**
 * Holds the output that no master has confirmed yet. If the task requires complete output, a full memory buffer
 * overflows into a temporary file. Otherwise only the last 64 KiB of the overflow are kept.
 */
export class OutputBuffer {
  /**
   * The reason why output was dropped although the task requires complete output. It is "" if that has not happened.
   */
  failure = "";
  /** Whether the handler may have written output that has never reached this buffer. */
  truncated = false;
  /** Whether nothing remains to be sent, because the masters have the end of the output or the output was discarded. */
  done = false;
  #queue = new Pieces();
  /** The temporary file with the output that follows `#queue`. */
  #spool: Spool | undefined;
  /** The last bytes of the output that fitted into neither `#queue` nor `#spool`. */
  #tail = new Pieces();
  /**
   * The last bytes that were sent. They are sent again after a change of leader, because the old leader may have had
   * the only copy.
   */
  #recent = new Pieces();
  /** The Raft term of the leader that has received `#recent`. */
  #term = 0;
  #size = 0;
  #limit = MAX_STORED_BYTES;
  #closed = false;
  #drained: Promise<void> | undefined;
  #resume = (): void => undefined;

  /**
   * `window` is the number of bytes that may wait in memory. `wake` is called after a write if the buffer is `urgent`.
   */
  constructor(
    readonly complete: boolean,
    readonly window = WINDOW_BYTES,
    readonly wake = (): void => undefined,
  ) {}

  /** Whether `take` would return any pieces. */
  get unsent(): boolean {
    return this.urgent || this.#queue.size + this.#tail.size > 0;
  }

  /** Whether to send output immediately, because the handler or the attempt's report may be waiting for it. */
  get urgent(): boolean {
    return !this.done && (this.#closed || this.#spool !== undefined || this.#queue.size >= CHUNK_BYTES);
  }

  get #isFull(): boolean {
    return this.complete && (this.#spool !== undefined || this.#queue.size >= this.window);
  }

  /**
   * Appends output. `skipped` is the number of bytes before `data` that were dropped before they reached this buffer.
   */
  write(data: Uint8Array, stderr: boolean, skipped = 0): void {
    this.#size += this.#closed ? 0 : skipped;
    for (let at = 0; at < data.length && !this.#closed; at += CHUNK_BYTES) {
      const piece = { offset: this.#size, stderr, data: data.subarray(at, at + CHUNK_BYTES) };
      this.#size += piece.data.length;
      if (piece.offset < this.#limit && ((this.complete && !this.failure) || this.#queue.size < this.window)) {
        this.#enqueue(piece);
      } else {
        this.#tail.add(piece);
        this.#tail.keepEnd();
      }
    }
    if (this.urgent) {
      this.wake();
    }
  }

  #enqueue(piece: Piece): void {
    try {
      if (this.complete && this.#queue.size >= 2 * this.window) {
        this.#spool ??= new Spool();
      }
      this.#queueTail();
      (this.#spool ?? this.#queue).add(piece);
    } catch (e) {
      this.#handleSpoolError(e);
      this.#tail.add(piece);
    }
  }

  /**
   * Records an error of the temporary file, and closes the file. Later output is still sent, so that readers learn from
   * its offsets how much is missing.
   */
  #handleSpoolError(error: unknown): void {
    this.failure ||= `cannot buffer the output in a temporary file: ${(error as Error).message}`;
    this.#closeSpool();
  }

  #queueTail(): void {
    while (this.#tail.size > 0) {
      (this.#spool ?? this.#queue).add(this.#tail.pop(CHUNK_BYTES));
    }
  }

  /**
   * Lets a handler that must not lose output wait for buffer space. Resolves when the memory buffer has room for
   * another `window` bytes, or when `resume` is called.
   */
  drain(): Promise<void> {
    return this.#isFull ? (this.#drained ??= new Promise((resolve) => (this.#resume = resolve))) : Promise.resolve();
  }

  resume(): void {
    this.#resume();
    this.#drained = undefined;
  }

  /** Ends the output. Later writes are ignored. */
  close(): void {
    this.#closed = true;
  }

  /** Drops all buffered output, and ignores later writes. `failure` is the reason, if an error has caused the loss. */
  discard(failure = ""): void {
    this.failure ||= failure;
    this.#closed = this.done = true;
    this.#closeSpool();
    [this.#queue, this.#tail, this.#recent] = [new Pieces(), new Pieces(), new Pieces()];
    this.resume();
  }

  #closeSpool(): void {
    this.#spool?.close();
    this.#spool = undefined;
  }

  /**
   * Removes and returns the pieces for one request, until their size reaches `room` bytes. The caller must later pass
   * the pieces to `sent` or `putBack`.
   */
  take(room: number): Piece[] {
    this.#readFromSpool(room);
    const queue = this.#queue;
    if (queue.all[0] && queue.all[0].offset >= this.#limit) {
      queue.dropBefore(this.#size - CHUNK_BYTES);
    }
    if (!this.#spool && queue.size < Math.min(room, this.window)) {
      this.#queueTail();
    }
    const pieces: Piece[] = [];
    for (let left = room; queue.all[0] && left > 0; left -= pieces.at(-1)!.data.length + PIECE_OVERHEAD_BYTES) {
      // A partial chunk is sent first, because the leader keeps the end of the output in whole chunks.
      pieces.push(queue.pop(queue.all[0].data.length % CHUNK_BYTES || CHUNK_BYTES));
    }
    if (this.#closed && !this.done && !this.#spool && queue.size + this.#tail.size === 0) {
      pieces.push({ offset: this.#size, stderr: false, data: new Uint8Array(), last: true });
    }
    if (!this.#isFull) {
      this.resume();
    }
    return pieces;
  }

  #readFromSpool(room: number): void {
    try {
      while (this.#spool && this.#queue.size < room) {
        this.#queue.add(this.#spool.pop());
        if (this.#spool.empty) {
          this.#closeSpool();
        }
      }
    } catch (e) {
      this.#handleSpoolError(e);
    }
  }

  /** Returns pieces to the queue, so that they are sent again. */
  putBack(pieces: Piece[]): void {
    if (!this.done && pieces.length > 0) {
      this.#queue = new Pieces([...pieces, ...this.#queue.all]);
    }
  }

  /**
   * Records that the leader of Raft term `term` has received the pieces. `limit` is how many bytes of output that
   * leader stores.
   */
  sent(pieces: Piece[], limit: number, term: number): void {
    this.#limit = limit;
    this.leaderIs(term);
    this.done ||= pieces.at(-1)?.last === true && this.#queue.size === 0;
    if (!this.complete) {
      this.#recent = new Pieces([...this.#recent.all, ...pieces]);
      this.#recent.keepEnd();
    }
  }

  /** Records the leader's Raft term. If the leader is new, the end of the output is queued to be sent again. */
  leaderIs(term: number): void {
    if (term > this.#term) {
      this.putBack(this.#recent.all);
      [this.#term, this.#recent] = [term, new Pieces()];
    }
  }
}
