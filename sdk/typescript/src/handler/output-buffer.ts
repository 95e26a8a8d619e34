/** The output of one attempt, between its handler and the masters. */

import { CHUNK, OVERHEAD, type Piece, Pieces } from "./output-queue.js";
import { Spool } from "./output-spool.js";

export const WINDOW = 1 << 20; // bytes of one attempt that may wait to be sent

const MAX_STORED = 1 << 30; // bytes of one attempt that masters store

/**
 * Output that no master has confirmed. When its memory is full, complete output continues in a temporary file, and
 * other output keeps only its last 64 KiB.
 */
export class OutputBuffer {
  /** Why it has dropped complete output, if it has. */
  failure = "";
  /** The handler may have written more than has arrived here. */
  truncated = false;
  /** The masters have its end, or it was discarded. */
  done = false;
  #queue = new Pieces();
  #spool: Spool | undefined; // continues the queue
  #tail = new Pieces(); // the end of what had no room in either
  #recent = new Pieces(); // the end of what was sent, which only the leader may have
  #term = 0; // of that leader
  #size = 0;
  #limit = MAX_STORED;
  #closed = false;
  #drained: Promise<void> | undefined;
  #resume = (): void => undefined;

  /** `wake` is called when a whole chunk can be sent. */
  constructor(
    readonly complete: boolean,
    readonly window = WINDOW,
    readonly wake = (): void => undefined,
  ) {}

  /** Whether `take` has anything. */
  get unsent(): boolean {
    return this.urgent || this.#queue.size + this.#tail.size > 0;
  }

  /** Whether a handler or a report may be waiting for the next request. */
  get urgent(): boolean {
    return !this.done && (this.#closed || this.#spool !== undefined || this.#queue.size >= CHUNK);
  }

  get #full(): boolean {
    return this.complete && (this.#spool !== undefined || this.#queue.size >= this.window);
  }

  /** Adds output, after `skipped` bytes that were dropped on their way here. */
  write(data: Uint8Array, stderr: boolean, skipped = 0): void {
    this.#size += this.#closed ? 0 : skipped;
    for (let at = 0; at < data.length && !this.#closed; at += CHUNK) {
      const piece = { offset: this.#size, stderr, data: data.subarray(at, at + CHUNK) };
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
      this.#spoolFailed(e);
      this.#tail.add(piece);
    }
  }

  /** The rest is still sent, so that readers learn how much is missing. */
  #spoolFailed(error: unknown): void {
    this.failure ||= `cannot buffer the output in a temporary file: ${(error as Error).message}`;
    this.#closeSpool();
  }

  #queueTail(): void {
    while (this.#tail.size > 0) {
      (this.#spool ?? this.#queue).add(this.#tail.pop(CHUNK));
    }
  }

  /** Waits until memory has room for another window of complete output, or until `resume`. */
  drain(): Promise<void> {
    return this.#full ? (this.#drained ??= new Promise((resolve) => (this.#resume = resolve))) : Promise.resolve();
  }

  resume(): void {
    this.#resume();
    this.#drained = undefined;
  }

  /** Ends the output. Later writes are ignored. */
  close(): void {
    this.#closed = true;
  }

  /** Drops all output, now and from now on. */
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

  /** Removes pieces for a request, until they reach `room` bytes. Call `sent` or `putBack` with them. */
  take(room: number): Piece[] {
    this.#unspool(room);
    const queue = this.#queue;
    if (queue.all[0] && queue.all[0].offset >= this.#limit) {
      queue.dropBefore(this.#size - CHUNK);
    }
    if (!this.#spool && queue.size < Math.min(room, this.window)) {
      this.#queueTail();
    }
    const pieces: Piece[] = [];
    for (let left = room; queue.all[0] && left > 0; left -= pieces.at(-1)!.data.length + OVERHEAD) {
      // The short chunk goes first, because the leader keeps whole chunks of the end.
      pieces.push(queue.pop(queue.all[0].data.length % CHUNK || CHUNK));
    }
    if (this.#closed && !this.done && !this.#spool && queue.size + this.#tail.size === 0) {
      pieces.push({ offset: this.#size, stderr: false, data: new Uint8Array(), last: true });
    }
    if (!this.#full) {
      this.resume();
    }
    return pieces;
  }

  #unspool(room: number): void {
    try {
      while (this.#spool && this.#queue.size < room) {
        this.#queue.add(this.#spool.pop());
        if (this.#spool.empty) {
          this.#closeSpool();
        }
      }
    } catch (e) {
      this.#spoolFailed(e);
    }
  }

  /** Queues pieces again. */
  putBack(pieces: Piece[]): void {
    if (!this.done && pieces.length > 0) {
      this.#queue = new Pieces([...pieces, ...this.#queue.all]);
    }
  }

  /** Notes that the leader of a term has these pieces, and stores output up to `limit`. */
  sent(pieces: Piece[], limit: number, term: number): void {
    this.#limit = limit;
    this.leaderIs(term);
    this.done ||= pieces.at(-1)?.last === true && this.#queue.size === 0;
    if (!this.complete) {
      this.#recent = new Pieces([...this.#recent.all, ...pieces]);
      this.#recent.keepEnd();
    }
  }

  /** Has the end of the output sent again if there is a new leader. */
  leaderIs(term: number): void {
    if (term > this.#term) {
      this.putBack(this.#recent.all);
      [this.#term, this.#recent] = [term, new Pieces()];
    }
  }
}
