/** This module queues a handler's output in memory. */

/** The maximum size of a chunk in bytes. This many bytes at the end of the output are always kept. */
export const CHUNK_BYTES = 64 << 10;
/** The bytes that a piece needs in addition to its data, both in memory and in a request. */
export const PIECE_OVERHEAD_BYTES = 128;

const MAX_TAIL_PIECES = 4096;

/** Consecutive bytes of either stdout or stderr. The offset counts the bytes of both streams together. */
export interface Piece {
  offset: number;
  stderr: boolean;
  data: Uint8Array;
  /** Whether this piece marks the end of the output. */
  last?: boolean;
}

/** Returns the data of a piece in base64. */
export function base64({ data }: Pick<Piece, "data">): string {
  return Buffer.from(data.buffer, data.byteOffset, data.length).toString("base64");
}

/**
 * A queue of pieces, ordered by offset. The queue copies the data that is added, and merges adjacent pieces of one
 * stream.
 */
export class Pieces {
  readonly all: Piece[] = [];
  /** The total size of the pieces in bytes, including `PIECE_OVERHEAD_BYTES` for each piece. */
  size = 0;

  constructor(pieces: Piece[] = []) {
    pieces.sort((a, b) => a.offset - b.offset).forEach((piece) => this.add(piece));
  }

  add({ offset, stderr, data }: Piece): void {
    const last = this.all.at(-1);
    if (last?.stderr === stderr && last.offset + last.data.length === offset) {
      last.data = extend(last.data, data);
      this.size += data.length;
    } else if (data.length > 0) {
      this.all.push({ offset, stderr, data: new Uint8Array(data) });
      this.size += data.length + PIECE_OVERHEAD_BYTES;
    }
  }

  /** Removes and returns up to `count` bytes from the start of the first piece. The queue must not be empty. */
  pop(count: number): Piece {
    const first = this.all[0]!;
    if (count >= first.data.length) {
      this.size -= first.data.length + PIECE_OVERHEAD_BYTES;
      return this.all.shift()!;
    }
    this.all[0] = { ...first, offset: first.offset + count, data: first.data.subarray(count) };
    this.size -= count;
    return { ...first, data: first.data.subarray(0, count) };
  }

  dropBefore(offset: number): void {
    while (this.all[0] && this.all[0].offset < offset) {
      this.pop(offset - this.all[0].offset);
    }
  }

  /** Drops all output except the last `CHUNK_BYTES` bytes, and keeps at most `MAX_TAIL_PIECES` pieces. */
  keepEnd(): void {
    const last = this.all.at(-1);
    this.dropBefore(last ? last.offset + last.data.length - CHUNK_BYTES : 0);
    while (this.all.length > MAX_TAIL_PIECES) {
      this.pop(CHUNK_BYTES);
    }
  }
}

/**
 * Appends `more` to `view`, and returns the longer view. Nothing else may use the rest of the buffer behind `view`. A
 * full buffer is replaced by a buffer of twice the needed size, which keeps many small writes cheap.
 */
function extend(view: Uint8Array, more: Uint8Array): Uint8Array {
  const length = view.length + more.length;
  let space = new Uint8Array(view.buffer, view.byteOffset);
  if (space.length < length) {
    space = new Uint8Array(2 * length);
    space.set(view);
  }
  space.set(more, view.length);
  return space.subarray(0, length);
}
