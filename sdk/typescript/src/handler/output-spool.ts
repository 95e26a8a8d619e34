/**
 * This module queues a handler's output on disk. A write cannot block, so output needs a place to go when the handler
 * writes faster than the masters store.
 */

import { closeSync, openSync, readSync, unlinkSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { uniqueHex } from "../transport/numbers.js";
import type { Piece } from "./output-queue.js";

/** The size of a piece's header in the file: 6 bytes for the offset, 4 for the length and 1 for the stream. */
const HEADER_BYTES = 11;

/**
 * A queue of output pieces in a temporary file. The file is unlinked as soon as it is open, so a crash leaves nothing
 * behind. The methods throw file system errors.
 */
export class Spool {
  readonly #file: number;
  #written = 0;
  #read = 0;

  constructor() {
    const path = join(tmpdir(), `taskraft-output-${uniqueHex(16)}`);
    this.#file = openSync(path, "wx+", 0o600);
    unlinkSync(path);
  }

  get empty(): boolean {
    return this.#read === this.#written;
  }

  add({ offset, stderr, data }: Piece): void {
    const frame = Buffer.allocUnsafe(HEADER_BYTES + data.length);
    frame.writeUIntLE(offset, 0, 6);
    frame.writeUInt32LE(data.length, 6);
    frame[10] = Number(stderr);
    frame.set(data, HEADER_BYTES);
    for (let at = 0; at < frame.length; ) {
      at += writeSync(this.#file, frame, at, frame.length - at, this.#written + at);
    }
    this.#written += frame.length;
  }

  pop(): Piece {
    const header = this.#next(HEADER_BYTES);
    return { offset: header.readUIntLE(0, 6), stderr: header[10] === 1, data: this.#next(header.readUInt32LE(6)) };
  }

  close(): void {
    closeSync(this.#file);
  }

  #next(length: number): Buffer {
    const data = Buffer.allocUnsafe(length);
    if (readSync(this.#file, data, 0, length, this.#read) < length) {
      throw new Error("the temporary file is truncated");
    }
    this.#read += length;
    return data;
  }
}
