/** The unfinished sagas of one run of a handler. */

import { Permanent } from "../core/errors.js";
import { COMPENSATIONS } from "../core/feature.js";
import type { Block } from "./saga-block.js";
import type { Session } from "./session.js";

const NOT_UNDONE = "the handler has continued, but that work is not undone: retry the task, or catch the error inside the compensation";

/** Why the SDK makes a saga compensate. The saga's marker records the text. */
export const CANCELLED = "the saga was cancelled";
export const LOST = "the saga has lost a race";

/** @internal The part of a Saga that its owner uses. */
export interface OpenSaga {
  readonly block: Block;
  /** Whether it runs inside a step, and so ends with that step. */
  readonly isNested: boolean;
  /** Whether it was cancelled or has lost a race, and has to compensate before the handler continues. */
  readonly isAbandoned: boolean;
  /** Whether an earlier SDK has continued without it after a lost race. The handler may have undone its work by hand. */
  readonly wasLeftBehind: boolean;
  /** Whether it has completed, and is kept open only in case it is the last work of a cancelled task. */
  readonly isProvisional: boolean;
  /** The position at which it has completed, if it is provisional and the last saga of a child task. It then stays open. */
  unreportedAt: number | undefined;
  /** Is called before any step or wait of the handler. `name` is set if the operation belongs to this saga. */
  noteOperation(name: string | undefined): void;
  /** Completes it, if it is provisional and has no `unreportedAt`. */
  confirm(): void;
  /** Makes it compensate. */
  interrupt(reason: string): void;
}

/** @internal The sagas that have neither completed nor finished their compensations. The run does not end while one is compensating. */
export class Sagas {
  /** An error that has kept a saga from compensating. The attempt fails with it, whatever the handler does. */
  failure: { error: unknown } | undefined;
  /** The descriptions of permanent failures, by the compensation's name. */
  readonly failedCompensations = new Map<string, string>();
  /** Whether the run is ending, so that every saga has to compensate. */
  closing = false;
  readonly #open = new Set<OpenSaga>();
  readonly #waiting: (() => void)[] = [];
  readonly #nameUses = new Map<string, number>();

  constructor(readonly session: Session) {}

  /** The error for a run that would otherwise succeed, restart or finish its cancellation. */
  get finalFailure(): { error: unknown } | undefined {
    if (this.failure || this.failedCompensations.size === 0) {
      return this.failure;
    }
    return { error: new Permanent([...this.failedCompensations.values(), NOT_UNDONE].join("\n")) };
  }

  /** An inner saga does not count once an outer one has taken over its compensations. */
  get compensating(): boolean {
    return this.#some(({ block }) => block.stopped && !block.outwards[1]?.closed);
  }

  get hasCompensations(): boolean {
    return this.#some(({ block }) => block.undos.size > 0);
  }

  get hasAbandoned(): boolean {
    return this.#some(mustCompensateFirst);
  }

  /** Whether `closeAll` has anything to do. */
  get hasOpen(): boolean {
    return this.#some(isClosable);
  }

  /** See OpenSaga.unreportedAt. */
  get unreported(): OpenSaga | undefined {
    return this.#open.values().find((saga) => saga.unreportedAt !== undefined);
  }

  /** Reports whether all other sagas have completed or compensated. */
  isOnlyUnfinished(saga: OpenSaga): boolean {
    return !this.#some((other) => other !== saga && !other.isNested && !other.isProvisional);
  }

  add(saga: OpenSaga): void {
    const { unreported } = this;
    this.#open.add(saga);
    if (unreported && !saga.isNested) {
      unreported.unreportedAt = undefined;
      unreported.confirm();
    }
    this.noteWhetherOpen();
  }

  /** Forgets a saga, and the inner sagas whose compensations it has taken over. */
  remove(saga: OpenSaga): void {
    this.#open.delete(saga);
    if (saga.block.stopped) {
      this.inside(saga.block).forEach((inner) => this.#open.delete(inner));
    }
    this.noteWhetherOpen();
    this.noteChange();
  }

  /** Returns the unfinished sagas inside a block. */
  inside(block: Block): OpenSaga[] {
    return [...this.#open].filter((saga) => saga.block !== block && saga.block.outwards.includes(block));
  }

  /** Decides whether the task waits for its cancellation. */
  noteWhetherOpen(): void {
    if (this.session.knows(COMPENSATIONS)) {
      this.session.history.inSaga = this.#some((saga) => !saga.isNested);
    }
  }

  /** Notes that the handler is about to ask for a step or a wait in a block. */
  noteOperation(block: Block | undefined, name: string | undefined): void {
    for (const saga of this.#open) {
      saga.noteOperation(block?.outwards.includes(saga.block) ? name : undefined);
    }
    this.noteChange();
  }

  /** Returns a name for a saga that begins with this operation, which no other saga of the run has. */
  claimName(operation: string): string {
    const uses = (this.#nameUses.get(operation) ?? 0) + 1;
    this.#nameUses.set(operation, uses);
    return uses === 1 ? `saga at ${operation}` : `saga ${uses} at ${operation}`;
  }

  /** Reports whether a block belongs to a saga that may still compensate. */
  isInOpen(block: Block | undefined): boolean {
    return this.#some((saga) => block?.outwards.includes(saga.block) === true);
  }

  /** Reports whether a block belongs to an abandoned saga. */
  isInAbandoned(block: Block | undefined): boolean {
    return this.#some((saga) => mustCompensateFirst(saga) && block?.outwards.includes(saga.block) === true);
  }

  /** Makes the sagas compensate that have lost a race. */
  interruptAbandoned(): void {
    [...this.#open].filter(mustCompensateFirst).forEach((saga) => saga.interrupt(LOST));
  }

  /** See OpenSaga.confirm. */
  confirmAll(): void {
    this.#open.forEach((saga) => saga.confirm());
  }

  /** Makes all sagas compensate, the newest first. An outer saga runs the compensations of those inside it. */
  async closeAll(): Promise<void> {
    this.closing = true;
    await this.finished();
    while (this.hasOpen && !this.session.attempt.stopReason) {
      const closable = [...this.#open].filter(isClosable);
      const blocks = new Set(closable.map(({ block }) => block));
      closable.findLast(({ block }) => !block.outwards.slice(1).some((outer) => blocks.has(outer)))!.interrupt(CANCELLED);
      await this.finished();
    }
  }

  /** Resolves when none is compensating. */
  async finished(): Promise<void> {
    while (this.compensating) {
      await this.changed();
    }
  }

  /** Resolves when a saga may have finished, or may no longer be abandoned. */
  changed(): Promise<void> {
    return new Promise((wake) => this.#waiting.push(wake));
  }

  noteChange(): void {
    if (this.#waiting.length > 0) {
      this.#waiting.splice(0).forEach((wake) => wake());
    }
  }

  #some(matches: (saga: OpenSaga) => boolean): boolean {
    for (const saga of this.#open) {
      if (matches(saga)) {
        return true;
      }
    }
    return false;
  }
}

function mustCompensateFirst(saga: OpenSaga): boolean {
  return saga.isAbandoned && !saga.block.outwards[1]?.closed;
}

function isClosable(saga: OpenSaga): boolean {
  return !saga.isNested && !saga.block.closed && !saga.wasLeftBehind;
}
