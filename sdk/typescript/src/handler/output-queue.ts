/** A queue of output in memory. */

export const CHUNK = 64 << 10; // bytes: the largest chunk, and the end of the output that is always kept
export const OVERHEAD = 128; // bytes that a piece takes besides its data, in memory and in a request

const MAX_TAIL_PIECES = 4096;

/** Consecutive bytes of one stream. Offsets count both streams together. */
export interface Piece {
  offset: number;
  stderr: boolean;
  data: Uint8Array;
  /** It marks the end of the output. */
  last?: boolean;
}

/** Returns the data of a piece in base64. */
export function base64({ data }: Pick<Piece, "data">): string {
  return Buffer.from(data.buffer, data.byteOffset, data.length).toString("base64");
}

/** Pieces in the order of their offsets. It copies what it is given, and joins neighbours. */
export class Pieces {
  readonly all: Piece[] = [];
  /** In bytes, with the overhead. */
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
      this.size += data.length + OVERHEAD;
    }
  }

  /** Removes up to `count` bytes of the first piece. */
  pop(count: number): Piece {
    const first = this.all[0]!;
    if (count >= first.data.length) {
      this.size -= first.data.length + OVERHEAD;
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

  keepEnd(): void {
    const last = this.all.at(-1);
    this.dropBefore(last ? last.offset + last.data.length - CHUNK : 0);
    while (this.all.length > MAX_TAIL_PIECES) {
      this.pop(CHUNK);
    }
  }
}

/** Appends to a view that owns the rest of its buffer. Doubling keeps many small writes cheap. */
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
