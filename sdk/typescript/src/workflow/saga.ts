/**
 * This module runs sagas. A saga compensates, which means that it undoes its earlier steps, when a later step fails
 * permanently or the saga is cancelled. saga-block.ts explains the terms block, stopped, closed and marker.
 *
 * A saga never both delivers its value and leaves its compensations to an outer saga. A caller that gets the value may
 * add a compensation of its own, and the work would then be undone twice.
 */

import { cut } from "../core/describe.js";
import { Permanent, Stopped, type StopReason } from "../core/errors.js";
import { COMPENSATIONS } from "../core/feature.js";
import { permanentIn } from "../core/intentions.js";
import { CONTENT_TYPE, encode, type Json } from "../core/values.js";
import { CompensationCall } from "./compensation.js";
import { insideBlock, runningBlock, runningStep } from "./context.js";
import { isFinal, MAX_ERROR, textOfTry } from "./failure.js";
import { Frontier } from "./frontier.js";
import { keyOf } from "./history.js";
import { markerName } from "./marker-name.js";
import { unobserved } from "./promises.js";
import { compensationInStepError } from "./replay-errors.js";
import { Block } from "./saga-block.js";
import type { Act, StepPolicy } from "./step-policy.js";
import { read, record, type StepHost } from "./step-records.js";
import { TIMES } from "./times.js";
import { CANCELLED, LOST, type OpenSaga } from "./unfinished-sagas.js";
import { type Durable, never } from "./wait.js";

const LOST_ADVICE = "it has compensated, and cannot be awaited again: to let a saga continue beside the winner, call it in an async function";

/** The outcome of a saga's function: its return value or its error. */
type Ending = { value: unknown } | { error: unknown };

/**
 * Adds a compensation to a saga. The saga's function gets this callback as its argument. If the saga has to compensate,
 * its compensations run in reverse order.
 *
 * @param name The name of the compensation, which runs as a step with this name.
 * @param undo The function that undoes earlier work. It may be async, and its result is ignored.
 * @throws Permanent if the attempt has already used the name for a step or a compensation.
 */
export type OnFailure = (name: string, undo: () => unknown) => void;

/** @internal The members of `Workflow` that a saga uses. They are documented in `Workflow`. */
export interface SagaHost extends StepHost {
  hasSaga: boolean;
  applyCancels(name: string): Promise<unknown>;
  claimCompensation(name: string): number;
  step(name: string, act: Act<unknown>, policy?: StepPolicy, compensation?: CompensationCall): Durable<any>;
}

type Body = (onFailure: OnFailure) => unknown;

/** @internal One call of `saga`. `OpenSaga` documents the members that this class implements. */
export class Saga implements OpenSaga {
  readonly block = new Block(runningBlock());
  /** The reason why the SDK has made the saga compensate, such as a cancellation or a lost race. */
  #interruption: string | undefined;
  #wake = (): void => undefined;
  /** Whether the handler has called `cancel` on the saga's promise. */
  #isCancelled = false;
  /** Whether the saga's outcome is decided for the handler. The saga may still have to compensate afterwards. */
  #hasSettled = false;
  /**
   * Whether the saga has completed, but may still be undone because it may be the last work of a cancelled task. The
   * handler's next step or wait shows that the saga was not the last work.
   */
  #isProvisional = false;
  /**
   * The position at which the last saga of a cancelled child task has completed, if the saga may still be undone. The
   * masters have not been told of that completion.
   */
  unreportedAt: number | undefined;
  /**
   * The history entries that still lay ahead when the saga lost its race. If the handler reaches one of them, an
   * earlier run has continued without undoing the saga.
   */
  #frontier: Frontier | undefined;
  /**
   * The name under which the saga's failure is recorded if the saga has no compensations. It is derived from the saga's
   * first step or wait.
   */
  #name: string | undefined;
  /** The position at which an earlier attempt has recorded the saga's failure under `#name`, if it has. */
  #markerPosition: number | undefined;

  constructor(
    readonly flow: SagaHost,
    readonly promise: Durable<unknown>,
  ) {
    promise.changed = () => {
      this.#frontier = undefined;
      flow.sagas.noteChange();
    };
    promise.cancel = () => {
      if (!this.#hasSettled && !this.block.outwards[1]?.closed) {
        this.#isCancelled = true;
        this.interrupt(CANCELLED);
      }
    };
  }

  get isAbandoned(): boolean {
    return this.#isCancelled || this.#interruption !== undefined || (this.#hasLost && !this.wasLeftBehind);
  }

  get isProvisional(): boolean {
    return this.#isProvisional;
  }

  get wasLeftBehind(): boolean {
    return !this.block.stopped && this.#frontier?.isCrossed === true;
  }

  get #hasLost(): boolean {
    return !this.#hasSettled && this.promise.abandoned;
  }

  noteOperation(name: string | undefined): void {
    const { session, replay, sagas } = this.flow;
    const { block } = this;
    if (!sagas.closing) {
      this.confirm();
    }
    if (this.#name !== undefined && !block.stopped && this.#hasLost) {
      this.#frontier ??= new Frontier(session, replay.signals);
    }
    if (name !== undefined && this.#name === undefined) {
      this.#name = sagas.claimName(name);
      this.#markerPosition = this.#findMarker(block, this.#name);
      this.#followMarker(block, this.#markerPosition);
    }
  }

  confirm(): void {
    if (this.#isProvisional && this.unreportedAt === undefined) {
      this.#isProvisional = false;
      this.flow.sagas.remove(this);
      this.#wake();
    }
  }

  interrupt(reason: string): void {
    if (!this.block.closed) {
      this.block.stopped = true;
      this.#interruption = reason;
      this.#wake();
      this.flow.sagas.noteChange();
    }
  }

  /**
   * Runs the saga's function, and returns the function's result. After a permanent failure, it runs the compensations
   * and then throws. If the saga is cancelled, the promise never settles.
   */
  async run(body: Body): Promise<unknown> {
    const { sagas, attempt } = this.flow;
    let ending: Ending;
    sagas.add(this);
    try {
      ending = { value: await this.#run(body) };
    } catch (error) {
      ending = { error };
    }
    this.#hasSettled = true;
    sagas.remove(this);
    if (this.#isCancelled || (sagas.closing && attempt.running)) {
      return never();
    }
    if ("error" in ending) {
      throw ending.error;
    }
    return ending.value;
  }

  async #run(body: Body): Promise<unknown> {
    const { block, flow } = this;
    const { session, replay } = flow;
    flow.hasSaga = true;
    if (!session.knows(COMPENSATIONS)) {
      await replay.preparing(this.#checkLevel());
    }
    const ending = await this.#runBlock(body);
    const hasFailed = ending !== undefined && "error" in ending && isFinal(ending.error);
    if (ending && "value" in ending && !block.stopped && block.closed && block.undos.size > 0) {
      if (this.#ownCompensations.some((name) => this.#isRecorded(name) || this.#hasFailedInOuterSaga(name))) {
        return never(); // an outer saga has already begun to undo this saga's work
      }
      if (this.#isTakenOver) {
        // This saga needs its own history entry. Otherwise a replay would assume that it had completed before the outer
        // saga began to compensate.
        const [first] = block.undos.keys();
        await replay.running(() => this.#recordMarker(first!, CANCELLED));
        return never();
      }
    }
    if (ending && !block.stopped && !hasFailed) {
      await this.#stayOpen(ending);
    }
    if (ending && !block.stopped && !hasFailed) {
      return this.#complete(ending);
    }
    const cause = ending && "error" in ending ? ending.error : undefined;
    session.compensating++;
    try {
      throw await this.#compensate(this.#interruption === undefined ? cause : new Permanent(this.#interruption));
    } finally {
      session.compensating--;
    }
  }

  async #checkLevel(): Promise<void> {
    const { session, sagas } = this.flow;
    await session.has(COMPENSATIONS);
    sagas.noteWhetherOpen();
  }

  /**
   * Calls the saga's function, and returns its outcome. Returns undefined if the saga has to compensate before the
   * function has finished.
   */
  #runBlock(body: Body): Promise<Ending | undefined> {
    const { block } = this;
    const { running } = this.flow.attempt;
    const call = async (): Promise<unknown> => body((name, undo) => this.#addCompensation(name, undo));
    return new Promise((resolve) => {
      this.#wake = () => resolve(undefined);
      // In the replay of a failed saga, the function may never finish, because it awaits steps that must not start.
      block.resume = () => void unobserved(() => this.#awaitCompensationsAdded().then(() => this.#wake()));
      insideBlock(block, () => (running ? running.sagaIo.watch(call) : call())).then(
        (value) => resolve({ value }),
        (error: unknown) => resolve({ error: isFinal(error) ? error : this.flow.attempt.applyRetryRules(error) }),
      );
      if (this.#interruption !== undefined) {
        this.#wake();
      }
    });
  }

  /**
   * Keeps the saga open after its function has finished, for as long as the compensations may be needed.
   *
   * After a retryable error, or if the task was cancelled before the function finished, the saga stays open until the
   * run ends, and delivers no value. After a lost race, it stays open until the handler awaits the saga again. A saga
   * that is the last work of a cancelled task also stays open and compensates, because the task's caller never gets the
   * result.
   */
  async #stayOpen(ending: Ending): Promise<void> {
    const { block, promise } = this;
    const { sagas, attempt, session } = this.flow;
    if (!attempt.running) {
      return;
    }
    while (this.#hasLost && !block.stopped && !this.#isTakenOver) {
      await sagas.changed();
    }
    if (block.stopped || this.#isTakenOver) {
      return;
    }
    if ("value" in ending && !block.outlastsCancellation && !sagas.closing) {
      this.#isProvisional = session.history.cancelledAt !== undefined && block.outwards.length === 1;
      if (!this.#isProvisional) {
        return;
      }
      if (attempt.assignment.is_child === true && sagas.isOnlyUnfinished(this)) {
        this.unreportedAt = session.history.deliveredPosition;
      }
    }
    this.#hasSettled = true;
    if ("error" in ending) {
      promise.fail(ending.error);
    } else if (block.outlastsCancellation) {
      this.flow.cancellation.reach(); // the branch ends here, so no later step or wait can report this
    } else if (!sagas.closing) {
      promise.resolve(ending.value);
    }
    await new Promise<void>((wake) => (this.#wake = wake));
  }

  /**
   * Returns the function's result, or throws its error. A success drops the saga's compensations, except the
   * compensations of inner sagas that are still open.
   */
  #complete(ending: Ending): unknown {
    if ("error" in ending) {
      throw ending.error;
    }
    this.#ownCompensations.forEach((name) => this.block.forget(name));
    return ending.value;
  }

  /** The names of the block's compensations, except the compensations of inner sagas that are still open. */
  get #ownCompensations(): string[] {
    const inner = this.flow.sagas.inside(this.block);
    return [...this.block.undos.keys()].filter((name) => !inner.some((saga) => saga.block.undos.has(name)));
  }

  /**
   * Whether an outer saga has begun to compensate, and so runs this saga's compensations too. A replay sets the outer
   * block's `stopped` ahead of time, so the position in the history is checked as well.
   */
  get #isTakenOver(): boolean {
    const { latest } = this.flow.session.history;
    return this.block.outwards.slice(1).some(({ stopped, recordedAt = -1 }) => stopped && latest >= recordedAt);
  }

  /**
   * Returns the position of the history entry, named after `name`, that records the start of a block's compensation.
   * Returns undefined if the history has no such entry.
   */
  #findMarker(block: Block, name: string): number | undefined {
    return this.flow.session.history.positions.get(keyOf({ kind: "STEP_RUN", name: markerName(name, block.note) }));
  }

  /**
   * Stops a block in a replay, because an earlier attempt began to undo the block at `position` in the history. Does
   * nothing without a position.
   */
  #followMarker(block: Block, position: number | undefined): void {
    if (position !== undefined) {
      block.stopped = true;
      block.recordedAt = position;
      block.recorded = String(read(this.flow.session.history.steps[position]!));
      block.resume();
    }
  }

  #addCompensation(given: string, undo: () => unknown): void {
    const step = runningStep();
    if (step !== undefined) {
      const error = compensationInStepError(given, step);
      this.flow.session.fail(error);
      throw error;
    }
    const uses = this.flow.claimCompensation(given);
    // A duplicate name fails the saga, but the compensation must still run.
    const name = uses > 1 ? markerName(given, String(uses)) : given;
    for (const block of this.block.outwards) {
      block.undos.set(name, undo);
      this.#followMarker(block, this.#findMarker(block, name));
    }
    if (uses > 1) {
      throw new Permanent(`the name of compensation "${given}" is used twice in one attempt`);
    }
  }

  /** Runs the compensations, and returns the saga's error. */
  async #compensate(error: unknown): Promise<Error> {
    const { flow } = this;
    const block = this.block;
    if (flow.attempt.stopping) {
      return this.#leaveToNextAttempt(flow.attempt.stopping);
    }
    const own = isFinal(error) ? (permanentIn(error) ?? error).message : undefined;
    // If the error comes from a step, a replay has only its text. This run then must not rethrow the original object
    // either.
    const fromStep = [...flow.permanent.values()].some((failure) => textOfTry(failure.error) === cut(own ?? "", MAX_ERROR));
    await this.#stopBlock();
    if (flow.attempt.stopping) {
      // A step may have been interrupted, and has to run again first.
      return this.#leaveToNextAttempt(flow.attempt.stopping);
    }
    await this.#recordFailure(own ?? "");
    if (block.undos.size === 0 && flow.cancelling) {
      // If a child task has succeeded in the meantime, the replay adds its compensation.
      await flow.applyCancels("saga");
    }
    if (block.undos.size === 0 && this.#interruption !== undefined && this.#name !== undefined && !flow.sagas.closing) {
      // There is nothing to undo, but the failure is recorded so that a replay ends the block at the same point.
      await flow.replay.running(() => this.#recordMarker(this.#name!, this.#interruption!));
    }
    const same = own !== undefined && (block.recorded ?? cut(own, MAX_ERROR)) === cut(own, MAX_ERROR);
    const texts = [same ? own : block.recorded];
    const failed: string[] = [];
    for (const [name, undo] of [...block.undos].reverse()) {
      try {
        await this.#undo(name, undo);
        block.forget(name);
      } catch (e) {
        const permanent = permanentIn(e);
        if (!permanent) {
          flow.sagas.failure = { error: e };
          flow.replay.suspender.mustReplay = true; // the next wait fails the attempt
          throw e;
        }
        texts.push(`compensation "${name}" failed: ${permanent.message}`);
        flow.sagas.failedCompensations.set(name, texts.at(-1)!);
        failed.push(name);
        block.undos.delete(name);
      }
    }
    if (!block.outwards[1]?.closed) {
      // If an outer saga has taken over, that saga reports these failures instead.
      failed.forEach((name) => block.forget(name));
    }
    texts[0] &&= this.#withoutOutdatedFailures(texts[0], failed);
    const isInterrupted = texts[0] === CANCELLED || texts[0] === LOST;
    if (texts.length > 1 && (isInterrupted || this.#isUnawaited)) {
      // No branch would receive the saga's error, so the attempt fails with it.
      flow.sagas.failure ??= { error: new Permanent(texts.join("\n")) };
    }
    if (texts[0] === LOST && texts.length === 1) {
      return new Permanent(`${LOST}, so ${LOST_ADVICE}`);
    }
    return texts[0] === own && same && !fromStep && texts.length === 1 && error instanceof Permanent
      ? error
      : new Permanent(texts.join("\n"), { cause: error });
  }

  /**
   * Removes outdated lines from a saga's error. The recorded error may say that a compensation of an inner saga has
   * failed, although that compensation has succeeded since. `failed` lists the compensations that this saga reports by
   * itself.
   */
  #withoutOutdatedFailures(text: string, failed: string[]): string {
    const { session, sagas } = this.flow;
    const outdated = [...session.compensations.keys()].filter((name) => failed.includes(name) || !sagas.failedCompensations.has(name));
    const isOutdated = (line: string): boolean => outdated.some((name) => line.startsWith(`compensation "${name}" failed: `));
    return text.split("\n").filter((line) => !isOutdated(line)).join("\n");
  }

  /** Whether no branch will receive the saga's outcome, because the handler has abandoned the saga or has ended. */
  get #isUnawaited(): boolean {
    const { admission, draining } = this.flow;
    return this.#isCancelled || this.#hasLost || admission.isEnding || draining;
  }

  #leaveToNextAttempt(reason: StopReason): Stopped {
    const stopped = new Stopped(reason);
    this.flow.sagas.failure ??= { error: stopped };
    return stopped;
  }

  /**
   * Runs one compensation as a step. Once an outer saga has taken over, this saga only replays the compensations that
   * are recorded.
   */
  #undo(name: string, undo: () => unknown): Promise<unknown> {
    const { flow } = this;
    const started = flow.session.compensations;
    if (!started.has(name)) {
      if (this.block.outwards[1]?.closed && !this.#isRecorded(name) && !this.#hasOuterSagaContinued) {
        return never();
      }
      const call = new CompensationCall();
      started.set(name, insideBlock(undefined, () => flow.step(name, async () => void (await undo()), undefined, call)));
    }
    return started.get(name)!;
  }

  /**
   * Whether an outer saga may have done more work after this saga's error. That is the case if the history has results
   * from before the outer saga's failure that the handler has not requested yet.
   *
   * For example, a compensation of this saga fails permanently, and so has no result. The outer saga catches the
   * error, runs another step, and later fails too. The replay has to reach that step, because the outer saga needs the
   * step's compensation.
   */
  get #hasOuterSagaContinued(): boolean {
    const end = Math.max(...this.block.outwards.slice(1).map(({ recordedAt = 0 }) => recordedAt));
    return this.flow.session.history.hasGapBefore(end);
  }

  #isRecorded(step: string): boolean {
    return this.flow.session.history.positions.has(keyOf({ kind: "STEP_RUN", name: step }));
  }

  /** Reports whether a compensation has failed in an earlier run, after an outer saga had begun to compensate. */
  #hasFailedInOuterSaga(name: string): boolean {
    const failedAt = this.flow.markers.failedAt(name) ?? -1;
    return this.block.outwards.slice(1).some(({ recordedAt = Infinity }) => failedAt > recordedAt);
  }

  /**
   * Resolves when the block's branches have added all their compensations. A branch that awaits ordinary I/O gets a
   * limited time for that.
   */
  #awaitCompensationsAdded(): Promise<void> {
    const { replay, attempt, session } = this.flow;
    const { block } = this;
    if (this.#markerPosition !== undefined) {
      return replay.turn(this.#markerPosition);
    }
    const patience = Math.min(TIMES.stall, (attempt.deadline - attempt.began) / 2);
    const isBlockIdle = (): boolean => !attempt.running?.sagaIo.busyIn(block) || replay.stalled(patience);
    return replay.until(({ gap, quiet }) => {
      if (block.isCompensating) {
        return true;
      }
      if (gap && this.#leavesToInnerSaga(gap)) {
        return false;
      }
      const passedBefore = gap && (block.undos.size > 0 ? block.hasCompensation(gap.name) : !session.history.compensates);
      return passedBefore || (quiet && (!gap || replay.passesGaps()) && isBlockIdle());
    });
  }

  /**
   * Reports whether a history entry belongs to a compensation that an inner saga has run before this saga failed. This
   * saga's function has continued after that compensation, so a replay may still add more compensations.
   */
  #leavesToInnerSaga(entry: Json): boolean {
    const { session, sagas } = this.flow;
    return session.history.positions.get(keyOf(entry))! < (this.block.recordedAt ?? -1)
      && sagas.inside(this.block).some(({ block }) => block.stopped && block.hasCompensation(entry.name));
  }

  /** Stops the block, waits for its running steps, and cancels its waits. */
  async #stopBlock(): Promise<void> {
    const { session, replay } = this.flow;
    const block = this.block;
    block.stopped = true;
    block.stoppedAt = session.history.deliveredPosition;
    if (replay.suspender.suspended) {
      await replay.until(() => true);
    }
    block.waits.forEach((wait) => wait.abandon());
    await this.#awaitCompensationsAdded();
    block.waits.forEach((wait) => wait.cancel());
    block.isCompensating = true;
    // Only a replay finds out whether a cancelled child task has succeeded after all.
    replay.suspender.mustReplay ||= this.flow.cancelling;
  }

  /**
   * Records why the saga has failed, so that a replay fails in the same way. The permanent step errors that have no
   * record yet come first. If there is anything to undo, an entry for the start of the compensation follows.
   */
  async #recordFailure(text: string): Promise<void> {
    const { session, replay, permanent } = this.flow;
    const { block } = this;
    await replay.running(async () => {
      // Without a record of its error, a step without a retry policy could succeed in a later attempt.
      for (const [name, failure] of permanent) {
        permanent.delete(name);
        await record(this.flow, failure);
        session.consume(name + failure.error); // a replay counts this entry too
      }
      const [first] = block.undos.keys();
      if (first !== undefined) {
        await this.#recordMarker(first, text);
      }
    });
  }

  /**
   * Adds a step to the history that shows that the saga is compensating, and why. Does nothing if an earlier attempt
   * has recorded that step.
   */
  async #recordMarker(name: string, text: string): Promise<void> {
    const { session, markers } = this.flow;
    const { block } = this;
    if (block.recorded === undefined) {
      session.history.count++;
      await markers.record({ name: markerName(name, block.note), result: encode(cut(text, MAX_ERROR), "the saga's error"), content_type: CONTENT_TYPE });
    }
  }
}
