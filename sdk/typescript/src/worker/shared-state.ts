/**
 * Defines the memory that a worker shares with the standby thread, which keeps the worker's session alive.
 *
 * While the event loop is blocked, the standby thread tells the masters which attempts have started, and the masters
 * requeue the others. To avoid a race, the two sides follow an order. The thread increments a counter, the epoch,
 * before it reads the fences of the started attempts. The worker adds an attempt's fence before it reads the epoch. So
 * either the masters learn of the attempt, or the worker sees that the epoch has changed since it asked for tasks, and
 * does not start the attempt.
 */

export const MAX_FENCES = 1 << 15;

const CELL = { contact: 0, ttl: 1, until: 2, tick: 3, supervises: 4, epoch: 5, fenceCount: 6 };
const CELLS = Object.keys(CELL).length;

/** One thread's view of the shared memory. Times are in seconds on the worker's clock. */
export class Vitals {
  /** The values that CELL lists. Except for the epoch and the fence count, they are stored in millionths. */
  readonly #cells: BigInt64Array;
  readonly #fences: BigUint64Array;

  constructor(readonly memory = new SharedArrayBuffer(8 * (CELLS + MAX_FENCES))) {
    this.#cells = new BigInt64Array(memory, 0, CELLS);
    this.#fences = new BigUint64Array(memory, 8 * CELLS);
  }

  /** The send time of the last heartbeat that got a response. The session is known to have been alive at that time. */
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

  /**
   * The time after which a blocked event loop counts as hung, unless it is using the CPU. The session is then allowed
   * to expire.
   */
  get until(): number {
    return this.#read(CELL.until);
  }

  set until(moment: number) {
    this.#write(CELL.until, moment);
  }

  /** The time of the last tick of the worker's clock, which shows that the event loop was running. */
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

  /**
   * A counter that is incremented before and after each report that the worker is blocked. It is odd during such a
   * report.
   */
  get epoch(): number {
    return Number(Atomics.load(this.#cells, CELL.epoch));
  }

  raiseEpoch(): void {
    Atomics.add(this.#cells, CELL.epoch, 1n);
  }

  /** Stores the fence of a starting attempt at `index`, and makes that fence the last in the list. */
  setLastFence(index: number, fence: bigint): void {
    this.#fences[index] = fence;
    Atomics.store(this.#cells, CELL.fenceCount, BigInt(index + 1));
  }

  /** Replaces all fences. */
  setFences(fences: bigint[]): void {
    this.#fences.set(fences);
    Atomics.store(this.#cells, CELL.fenceCount, BigInt(fences.length));
  }

  /** Returns the fences of all attempts that have started. The list may include attempts that have finished. */
  fences(): string[] {
    const read = (): bigint[] => [...this.#fences.subarray(0, Number(Atomics.load(this.#cells, CELL.fenceCount)))];
    // The fences are read twice, because a concurrent setFences can tear only one of the two reads.
    return [...new Set([...read(), ...read()])].map(String);
  }

  #read(cell: number): number {
    return Number(Atomics.load(this.#cells, cell)) / 1e6;
  }

  #write(cell: number, seconds: number): void {
    Atomics.store(this.#cells, cell, BigInt(Math.round(1e6 * Math.min(seconds, 1e12))));
  }
}
