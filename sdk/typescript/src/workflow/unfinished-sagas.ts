/** This module tracks the unfinished sagas of one run of a handler, and makes them compensate when necessary. */

import { Permanent } from "../core/errors.js";
import { COMPENSATIONS } from "../core/feature.js";
import { permanentIn } from "../core/intentions.js";
import { isFinal } from "./failure.js";
import { Disagreement } from "./replay-errors.js";
import type { Block } from "./saga-block.js";
import type { Session } from "./session.js";

const NOT_UNDONE = "that work is not undone: retry the task, or catch the error inside the compensation";

/** The reasons for which the SDK makes a saga compensate. The text is recorded in the history as the saga's error. */
export const CANCELLED = "the saga was cancelled";
export const LOST = "the saga has lost a race";

/** @internal The members of `Saga` that `Sagas` uses. */
export interface OpenSaga {
  readonly block: Block;
  /** Whether the saga was cancelled or has lost a race, and has to compensate before the handler continues. */
  readonly isAbandoned: boolean;
  /**
   * Whether the saga has lost a race, and a run under an earlier SDK release has continued without compensating. The
   * handler may then have undone the saga's work itself.
   */
  readonly wasLeftBehind: boolean;
  /** Whether the saga has completed, and stays open only in case it is the last work of a cancelled task. */
  readonly isProvisional: boolean;
  /**
   * The position at which the last saga of a cancelled child task has completed, if the saga may still be undone.
   * `confirm` leaves such a saga open.
   */
  unreportedAt: number | undefined;
  /**
   * Is called before every step or wait of the handler. `name` is the operation's name if the operation belongs to this
   * saga.
   */
  noteOperation(name: string | undefined): void;
  /**
   * Makes the completion of a saga final, so that a cancellation no longer undoes the saga. Does nothing unless
   * `isProvisional` is true and `unreportedAt` is unset.
   */
  confirm(): void;
  /** Stops the saga's block, and makes the saga compensate. */
  interrupt(reason: string): void;
}

/**
 * @internal The sagas that have neither completed nor finished their compensations. The run does not end while a saga
 * is compensating.
 */
export class Sagas {
  /** An error that has kept a saga from compensating. The attempt fails with this error, whatever the handler does. */
  failure: { error: unknown } | undefined;
  /** The error text of each compensation that has failed permanently, by the compensation's name. */
  readonly failedCompensations = new Map<string, string>();
  /** Whether the run is ending, so that every saga has to compensate. */
  closing = false;
  readonly #open = new Set<OpenSaga>();
  readonly #waiting: (() => void)[] = [];
  readonly #nameUses = new Map<string, number>();

  constructor(readonly session: Session) {}

  /**
   * The error with which a run has to fail instead of succeeding, restarting or finishing its cancellation. It is
   * undefined unless a saga has been unable to compensate.
   */
  get finalFailure(): { error: unknown } | undefined {
    if (this.failure || this.failedCompensations.size === 0) {
      return this.failure;
    }
    return { error: new Permanent(NOT_UNDONE) };
  }

  /**
   * Returns the error to report for a run that has failed with `error`. A final error begins with the failed
   * compensations, because lists and error groups show only an error's first line.
   */
  withFailedCompensations(error: unknown): unknown {
    if (this.failedCompensations.size === 0 || !isFinal(error) || error instanceof Disagreement) {
      return error;
    }
    const failures = [...this.failedCompensations.values()];
    const own = [...failures, NOT_UNDONE].reduce((text, line) => text.replace(`\n${line}`, ""), `\n${(permanentIn(error) ?? error).message}`);
    let cause: unknown = own ? error : undefined;
    const repeatsFailure = ({ message }: Error): boolean => failures.some((failure) => message.includes(failure));
    while (cause instanceof Error && repeatsFailure(cause)) {
      cause = cause.cause; // the report includes the text of every cause
    }
    return new Permanent(`${failures.join("\n")}${own}\n${NOT_UNDONE}`, cause === undefined ? undefined : { cause });
  }

  /**
   * Whether any saga is compensating. An inner saga does not count once an outer saga has taken over its compensations.
   */
  get compensating(): boolean {
    return this.#some(({ block }) => block.stopped && !block.outwards[1]?.closed);
  }

  get hasCompensations(): boolean {
    return this.#some(({ block }) => block.undos.size > 0);
  }

  get hasAbandoned(): boolean {
    return this.#some(mustCompensateFirst);
  }

  /** Whether any saga is open that `closeAll` would make compensate. */
  get hasOpen(): boolean {
    return this.#some(isClosable);
  }

  /**
   * The last saga of a child task, if that saga has completed and the masters have not been told. See
   * `OpenSaga.unreportedAt`.
   */
  get unreported(): OpenSaga | undefined {
    return this.#open.values().find((saga) => saga.unreportedAt !== undefined);
  }

  /** Reports whether all sagas other than `saga` have completed or compensated. */
  isOnlyUnfinished(saga: OpenSaga): boolean {
    return !this.#some((other) => other !== saga && !other.isProvisional);
  }

  add(saga: OpenSaga): void {
    const { unreported } = this;
    this.#open.add(saga);
    if (unreported) {
      unreported.unreportedAt = undefined;
      unreported.confirm();
    }
    this.noteWhetherOpen();
  }

  /**
   * Removes a saga. If the saga has compensated, the inner sagas whose compensations it has taken over are removed too.
   */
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

  /**
   * Updates `History.inSaga`, which decides whether the task tells the masters of an open saga. A saga stays open for
   * the masters after a compensation has failed permanently, so that a cancellation cannot hide the failure.
   */
  noteWhetherOpen(): void {
    if (this.session.knows(COMPENSATIONS)) {
      const { history } = this.session;
      history.inSaga = (history.inSaga === true && this.failedCompensations.size > 0) || this.#open.size > 0;
    }
  }

  /** Tells all open sagas that the handler is about to request a step or a wait in `block`. */
  noteOperation(block: Block | undefined, name: string | undefined): void {
    for (const saga of this.#open) {
      saga.noteOperation(block?.outwards.includes(saga.block) ? name : undefined);
    }
    this.noteChange();
  }

  /** Returns a name for a saga whose first step or wait is `operation`. The name is unique within the run. */
  claimName(operation: string): string {
    const uses = (this.#nameUses.get(operation) ?? 0) + 1;
    this.#nameUses.set(operation, uses);
    return uses === 1 ? `saga at ${operation}` : `saga ${uses} at ${operation}`;
  }

  /** Reports whether a block belongs to a saga that may still compensate. */
  isInOpen(block: Block | undefined): boolean {
    return this.#some((saga) => block?.outwards.includes(saga.block) === true);
  }

  /** Reports whether a block belongs to a saga that was cancelled or has lost a race. */
  isInAbandoned(block: Block | undefined): boolean {
    return this.#some((saga) => mustCompensateFirst(saga) && block?.outwards.includes(saga.block) === true);
  }

  /** Makes every saga that has lost a race compensate. */
  interruptAbandoned(): void {
    [...this.#open].filter(mustCompensateFirst).forEach((saga) => saga.interrupt(LOST));
  }

  /**
   * Calls `confirm` on every saga, so that a cancellation no longer undoes the sagas that have completed. A saga with
   * `unreportedAt` stays open.
   */
  confirmAll(): void {
    this.#open.forEach((saga) => saga.confirm());
  }

  /**
   * Makes all sagas compensate, the newest first, and waits for them. An outer saga runs the compensations of its inner
   * sagas.
   */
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

  /** Resolves when no saga is compensating. */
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
  return !saga.block.closed && !saga.wasLeftBehind;
}
