/**
 * The memory that a worker shares with the thread that keeps its session.
 *
 * While the event loop is blocked, that thread tells the masters which attempts have begun, and they requeue the others.
 * So the two sides keep an order: the thread raises the epoch before it reads the fences, and the worker adds a fence
 * before it reads the epoch. Either the masters learn of an attempt, or the worker sees that the epoch has changed since
 * it asked for tasks, and does not begin the attempt.
 */

export const MAX_FENCES = 1 << 15;

const CELL = { contact: 0, ttl: 1, until: 2, tick: 3, supervises: 4, epoch: 5, fenceCount: 6 };
const CELLS = Object.keys(CELL).length;

/** One thread's view of the memory. Times are seconds on the worker's clock. */
export class Vitals {
  readonly #cells: BigInt64Array; // millionths
  readonly #fences: BigUint64Array;

  constructor(readonly memory = new SharedArrayBuffer(8 * (CELLS + MAX_FENCES))) {
    this.#cells = new BigInt64Array(memory, 0, CELLS);
    this.#fences = new BigUint64Array(memory, 8 * CELLS);
  }

  /** When the last heartbeat was sent that was answered: the masters have kept the tasks since then. */
  get contact(): number {
    return this.#read(CELL.contact);
  }

  set contact(sent: number) {
    this.#write(CELL.contact, Math.max(sent, this.contact));
  }

  get ttl(): number {
    return this.#read(CELL.ttl);
  }

  set ttl(seconds: number) {
    this.#write(CELL.ttl, seconds);
  }

  /** An event loop that is still blocked then counts as hung unless it computes, and its session is allowed to expire. */
  get until(): number {
    return this.#read(CELL.until);
  }

  set until(moment: number) {
    this.#write(CELL.until, moment);
  }

  /** When the worker's clock last ticked. */
  get tick(): number {
    return this.#read(CELL.tick);
  }

  set tick(moment: number) {
    this.#write(CELL.tick, moment);
  }

  /** Whether the masters accept the report that the worker is blocked. */
  get supervises(): boolean {
    return this.#read(CELL.supervises) > 0;
  }

  set supervises(value: boolean) {
    this.#write(CELL.supervises, Number(value));
  }

  /** Is raised before and after each report that the worker is blocked, so it is odd during one. */
  get epoch(): number {
    return Number(Atomics.load(this.#cells, CELL.epoch));
  }

  raiseEpoch(): void {
    Atomics.add(this.#cells, CELL.epoch, 1n);
  }

  /** Stores the fence of an attempt that begins, as the last one so far. */
  setLastFence(index: number, fence: bigint): void {
    this.#fences[index] = fence;
    Atomics.store(this.#cells, CELL.fenceCount, BigInt(index + 1));
  }

  /** Replaces all fences. */
  setFences(fences: bigint[]): void {
    this.#fences.set(fences);
    Atomics.store(this.#cells, CELL.fenceCount, BigInt(fences.length));
  }

  /** Returns the fences of all attempts that have begun, and of some that have finished. */
  fences(): string[] {
    const read = (): bigint[] => [...this.#fences.subarray(0, Number(Atomics.load(this.#cells, CELL.fenceCount)))];
    return [...new Set([...read(), ...read()])].map(String); // setFences can tear only one of two reads
  }

  #read(cell: number): number {
    return Number(Atomics.load(this.#cells, cell)) / 1e6;
  }

  #write(cell: number, seconds: number): void {
    Atomics.store(this.#cells, cell, BigInt(Math.round(1e6 * Math.min(seconds, 1e12))));
  }
}
