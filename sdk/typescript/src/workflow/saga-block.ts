/** The block of a saga: what its branches have started, and whether they may start more. */

/** @internal One run of a saga's function. It also holds the waits and compensations of unfinished inner sagas. */
export class Block {
  /** This block and those around it. */
  readonly outwards: Block[];
  readonly waits: { abandon(): void; cancel(): void }[] = [];
  readonly undos = new Map<string, () => unknown>();
  stopped = false;
  /** The error for which an earlier attempt began to compensate. */
  recorded: string | undefined;
  /** The position of the marker that has this error. */
  recordedAt: number | undefined;
  /** Whether it was still running at the task's cancellation, as a later result or an unsent message shows. */
  outlastsCancellation = false;
  /** The latest position that the handler had got when the block was stopped. */
  stoppedAt = Infinity;
  /** Whether its saga has finished waiting for its running steps. */
  isCompensating = false;
  /** Called when `recorded` is set. */
  resume = (): void => undefined;

  constructor(outer: Block | undefined) {
    this.outwards = [this, ...(outer?.outwards ?? [])];
  }

  /** Whether no step or wait may start here. */
  get closed(): boolean {
    return this.outwards.some((block) => block.stopped);
  }

  /** Whether it is closed, but no run has begun to compensate, so that the result of a step still counts. */
  get awaitsSteps(): boolean {
    return this.closed && this.outwards.every((block) => block.recorded === undefined && !block.isCompensating);
  }

  /** What the name of its marker says. */
  get note(): string {
    return this.outwards.length === 1 ? "compensating" : `compensating ${this.outwards.length}`;
  }

  /** Drops a compensation that has run, or is not needed. */
  forget(name: string): void {
    this.outwards.forEach((block) => block.undos.delete(name));
  }
}
