/**
 * This module defines the block of a saga: the code that runs inside the saga's function, with all its branches.
 *
 * A block is stopped when its saga has to compensate. A block is closed if it or an enclosing block is stopped, and a
 * closed block starts no steps or waits. The saga's marker is the step that records the start of the compensation.
 */

import { RUNS_AGAIN } from "./history.js";
import { markerName } from "./marker-name.js";

/**
 * @internal The state of one call of a saga's function. A block also holds the waits and compensations of its
 * unfinished inner sagas.
 */
export class Block {
  /** This block and all enclosing blocks, innermost first. */
  readonly outwards: Block[];
  readonly waits: { abandon(): void; cancel(): void }[] = [];
  /** The compensations by name, in the order in which they were added. */
  readonly undos = new Map<string, () => unknown>();
  /** Whether the saga has to compensate, so that the block starts no more steps or waits. */
  stopped = false;
  /**
   * The error for which an earlier attempt has begun to undo the saga, as text. It is undefined if no attempt has
   * begun.
   */
  recorded: string | undefined;
  /** The position in the history at which an earlier attempt has begun to undo the saga, if any attempt has. */
  recordedAt: number | undefined;
  /**
   * Whether the saga's function was still running when the task was cancelled. The replay sets this flag when the
   * function gets a result from after the cancellation, or reaches a value or a reply that was never sent.
   */
  outlastsCancellation = false;
  /** The highest position whose result the handler had received when the block was stopped. */
  stoppedAt = Infinity;
  /** Whether the saga has finished waiting for the block's running steps. */
  isCompensating = false;
  /**
   * Is called when the replay finds that an earlier attempt has begun to undo the saga. `recorded` is already set then.
   */
  resume = (): void => undefined;

  constructor(outer: Block | undefined) {
    this.outwards = [this, ...(outer?.outwards ?? [])];
  }

  /** Whether this block or an enclosing block is stopped, so that no step or wait may start here. */
  get closed(): boolean {
    return this.outwards.some((block) => block.stopped);
  }

  /**
   * Whether the saga starts no new steps, but still accepts the results of its running steps. This state lasts from the
   * saga's stop until some run begins to compensate.
   */
  get awaitsSteps(): boolean {
    return this.closed && this.outwards.every((block) => block.recorded === undefined && !block.isCompensating);
  }

  /**
   * The text in parentheses in the name of the history entry that starts the saga's compensation. For an inner saga,
   * the text includes the nesting depth.
   */
  get note(): string {
    return this.outwards.length === 1 ? "compensating" : `compensating ${this.outwards.length}`;
  }

  /** Reports whether a step's name is that of one of the block's compensations, or of the marker for its failure. */
  hasCompensation(step: string): boolean {
    return this.undos.has(step) || this.undos.keys().some((name) => markerName(name, RUNS_AGAIN) === step);
  }

  /** Removes a compensation that has run, or is not needed, from this block and all enclosing blocks. */
  forget(name: string): void {
    this.outwards.forEach((block) => block.undos.delete(name));
  }
}
