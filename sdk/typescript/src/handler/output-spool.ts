/** A queue of output on disk, for a handler that writes faster than the masters store. A write cannot block. */

import { closeSync, openSync, readSync, unlinkSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { uniqueHex } from "../transport/numbers.js";
import type { Piece } from "./output-queue.js";

const HEADER = 11; // bytes: 6 for the offset, 4 for the length and 1 for the stream

/** A temporary file without a name, so that a crash leaves nothing behind. Its methods throw the errors of the disk. */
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
    const frame = Buffer.allocUnsafe(HEADER + data.length);
    frame.writeUIntLE(offset, 0, 6);
    frame.writeUInt32LE(data.length, 6);
    frame[10] = Number(stderr);
    frame.set(data, HEADER);
    for (let at = 0; at < frame.length; ) {
      at += writeSync(this.#file, frame, at, frame.length - at, this.#written + at);
    }
    this.#written += frame.length;
  }

  pop(): Piece {
    const header = this.#next(HEADER);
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
