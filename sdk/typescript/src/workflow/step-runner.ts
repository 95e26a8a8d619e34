/**
 * This module runs a step: it calls the step's function, applies the retry policy, and records the result or the
 * failure.
 *
 * A try is one call of a step's function, whereas an attempt belongs to the task. A nested step is a step that is
 * called inside the function of another step.
 */

import { setImmediate } from "node:timers";

import { duration } from "../core/durations.js";
import { CannotRun, Permanent, RetryAfter, Snooze, StepFailed, Stopped, Unwell } from "../core/errors.js";
import { COMPENSATIONS } from "../core/feature.js";
import { intentionIn, permanentIn } from "../core/intentions.js";
import { now, pause } from "../core/pause.js";
import { retrySeconds } from "../core/retry-delay.js";
import { decodedSize, largest } from "../core/size-limits.js";
import { CONTENT_TYPE, encode, type Json } from "../core/values.js";
import type { CompensationCall } from "./compensation.js";
import { enclosingStep, insideStep, type StepScope } from "./context.js";
import { describeTry, textOfTry } from "./failure.js";
import { Frontier } from "./frontier.js";
import { FINAL, keyOf, NESTED, type ResultSource } from "./history.js";
import { InnerSteps } from "./inner-steps.js";
import { markerName } from "./marker-name.js";
import { RERUN } from "./reruns.js";
import { type Act, backoffSeconds, callWithTimeout, checkPolicy, type StepPolicy } from "./step-policy.js";
import { keyOfOwn, read, record, type StepHost } from "./step-records.js";
import { type Durable, never } from "./wait.js";

/** @internal One call of `step`, with all its tries. `StepScope` documents the members that this class implements. */
export class Step implements StepScope {
  readonly #outer = enclosingStep();
  readonly #nested = this.#outer !== undefined;
  /** The content type to record for the step's result, or undefined for plain JSON. */
  #contentType: string | undefined = this.#nested ? NESTED : undefined;
  /** Whether the step was called after the handler had been told to stop, as a cleanup step is. */
  #calledAfterStop = false;
  #defersCancellation = false;
  /** Whether the step belongs to a saga, and an earlier attempt may have been running it. */
  #mayHaveRun = false;
  /**
   * Whether the step has to run although its saga has failed. The code after the step can then add the step's
   * compensation.
   */
  #isOwedToSaga = false;
  /** The step's failed tries that were followed by another try. */
  readonly #retried: Json[] = [];
  /**
   * The position of the history entry that lists this step as failed before a rejection, if there is one. See
   * reruns.ts.
   */
  #rerunMarker: number | undefined;
  /**
   * Whether this call has no recorded outcome so far. An error that the call throws is then missing from the history.
   */
  #lacksRecord = true;

  constructor(
    readonly flow: StepHost,
    readonly promise: Durable<any>,
    readonly name: string,
    readonly act: Act<unknown>,
    readonly policy: StepPolicy | undefined,
    readonly compensation: CompensationCall | undefined,
  ) {}

  get call(): CompensationCall | undefined {
    return this.compensation ?? this.#outer?.call;
  }

  /** The steps inside the enclosing step, or undefined if this step is not nested. */
  get #siblings(): InnerSteps | undefined {
    if (!this.#outer) {
      return undefined;
    }
    const byOuterStep = (this.flow.innerSteps ??= new Map<string, InnerSteps>());
    if (!byOuterStep.has(this.#outer.name)) {
      byOuterStep.set(this.#outer.name, new InnerSteps());
    }
    return byOuterStep.get(this.#outer.name);
  }

  /** Returns the outcome that this step has had in an earlier try of the enclosing step, if any. */
  takeEarlier(): Promise<unknown> | undefined {
    const outcome = this.#siblings?.takeEarlier(this.name);
    return outcome && ("record" in outcome ? Promise.resolve(read(outcome.record)) : Promise.reject(outcome.error));
  }

  /** Returns the step's recorded result. If the history has no result, the step's function runs first. */
  async run(): Promise<unknown> {
    const { reruns } = this.flow.session;
    this.#outer?.call?.noteStart(this.name);
    try {
      const result = await this.#replay();
      reruns.noteResult(this.name);
      return result;
    } catch (e) {
      this.#outer?.call?.noteError(this.name);
      if (this.#lacksRecord && !this.#nested) {
        reruns.noteFailure(this.name);
      }
      throw e;
    }
  }

  get #source(): ResultSource {
    if (this.#isLate) {
      return "late";
    }
    if (this.#nested) {
      return "nested step";
    }
    return this.compensation ? "compensation" : "handler";
  }

  get #isLate(): boolean {
    return this.call?.isLate === true;
  }

  /** Replays the step's recorded tries, and makes new tries if the history has no final outcome. */
  async #replay(): Promise<unknown> {
    const { flow, name, policy } = this;
    const { positions, steps, asked } = flow.session.history;
    this.#calledAfterStop = flow.attempt.stopping !== undefined;
    if (!this.#nested) {
      flow.cancellation.noteStep(this.promise);
    }
    const first = flow.tries.get(name) ?? 0;
    let index = first;
    for (let at; (at = positions.get(keyOf({ kind: "STEP_FAILURE", name, index }))) !== undefined; index++) {
      if (steps[at]!.result === FINAL) {
        asked.add(keyOf(steps[at]!));
        this.#throwFailure(await flow.deliver(at, this.#source));
      }
      if (!this.compensation) {
        this.#retried.push(steps[at]!);
      }
    }
    const key = keyOf({ kind: "STEP_RUN", name });
    const recorded = positions.get(key);
    asked.add(key);
    this.#rerunMarker = this.#nested ? undefined : flow.session.reruns.markerOf(name);
    const failedAt = flow.markers.failedAt(name);
    if (failedAt !== undefined) {
      asked.add(keyOf(steps[failedAt]!));
    }
    if (this.compensation && failedAt !== undefined) {
      return this.#replayLate(this.compensation, failedAt, recorded, () => this.#runTries(index, first));
    }
    const from = Math.min(failedAt ?? Infinity, this.#rerunMarker ?? Infinity);
    if (from < Infinity && !(this.promise.block && flow.session.history.compensates)) {
      flow.replay.detours.set(name, { from, to: recorded ?? Infinity });
    }
    if (recorded !== undefined) {
      this.#releaseRejection(steps[recorded]!);
      return this.#read(await flow.deliver(recorded, this.#source));
    }
    if (policy) {
      checkPolicy(name, policy);
    }
    await flow.checkType("STEP_RUN", [name]); // during this await, a race around the step subscribes to its members
    if (policy && index > first) {
      await this.#waitUntilWanted();
      await this.#backOff(index - 1, backoffSeconds(policy, index - 1 - first));
    }
    return this.#runTries(index, first);
  }

  /**
   * Replays or runs a compensation at the position `place`, where it has failed in an earlier run (see
   * compensation.ts). `recorded` is the position of its result, if it has succeeded since.
   */
  async #replayLate(call: CompensationCall, place: number, recorded: number | undefined, runTries: () => Promise<unknown>): Promise<void> {
    const { flow } = this;
    const { history } = flow.session;
    await flow.replay.turn(place);
    // A late compensation cannot suspend the task, which a cancelled child task and a replay test both need.
    if (recorded === undefined && (flow.cancelling || flow.attempt.host.skipsStep)) {
      await runTries();
      return;
    }
    call.isLate = true;
    if (recorded === undefined) {
      await flow.replay.holdOthers(runTries());
    } else {
      history.see(history.steps[recorded]!, this.#source);
      this.#read(history.steps[recorded]!);
    }
    history.advance(place, "compensation");
  }

  /**
   * Lets a replay accept a request that an earlier run has rejected, if the step error behind the rejection cannot
   * occur again.
   *
   * For example, a loop uses the step name "pay" for every request. The step fails for the first request, which is
   * rejected, and succeeds for the second. A replay then finds only the success, which is not an effect of the rejected
   * request.
   */
  #releaseRejection(done: Json): void {
    if (this.#rerunMarker !== undefined && done.content_type !== RERUN) {
      this.flow.session.requests.waiveRejection();
      this.flow.replay.scheduleReview();
    }
  }

  /**
   * Waits until the replay reaches the history entry that lists this step as failed before a rejection (see reruns.ts).
   * Returns true if the step has to run now, because the handler may need the step's error to reject a request again.
   */
  async #awaitRerun(marker: number): Promise<boolean> {
    const { replay } = this.flow;
    await replay.turn(marker);
    return replay.owesRejection && !this.promise.lost;
  }

  /**
   * Reports whether a try can skip `#waitUntilWanted`, admission and `#reasonToCatchUp`. Most tries take this fast
   * path.
   */
  #canStartNow(): boolean {
    const { flow, promise } = this;
    const mayCatchUp = flow.cancelling || flow.stale || this.#followsUnreportedSaga();
    return flow.admission.isOpen
      && !(flow.replay.behind || flow.replay.owesRejection || promise.lost || promise.block?.closed || mayCatchUp);
  }

  /**
   * Reports whether the masters have to be told, before this step starts, that a child task's last saga has finished.
   * Otherwise a cancellation would interrupt the step in order to undo a saga, although there is nothing to undo.
   *
   * Telling the masters takes a suspension. That happens at most once for each step, because another branch may open a
   * new saga before every suspension.
   */
  #followsUnreportedSaga(): boolean {
    const { attempt, session } = this.flow;
    const { history } = session;
    if (history.inSaga !== false || !history.hasSagaWait || attempt.assignment.is_child !== true || this.#calledAfterStop) {
      return false;
    }
    return !history.positions.has(keyOf({ kind: "STEP_SLEEP", name: markerName(this.name, "checking waits") }));
  }

  /**
   * Resolves when the step may start. The promise stays pending while the step has lost a race and nothing awaits it.
   * It never settles if the step's saga has failed and does not need the step, or if the handler has ended.
   */
  async #waitUntilWanted(): Promise<void> {
    const { promise } = this;
    const { replay, attempt, session } = this.flow;
    const { running } = attempt;
    if (!this.#nested && replay.behind) {
      this.#mayHaveRun ||= this.#followsLostAttempt();
      await replay.caughtUp();
    }
    if (this.#mayHaveRun && promise.block?.awaitsSteps) {
      await replay.running(() => this.#otherBranchesCaughtUp());
    }
    this.#isOwedToSaga = attempt.running === running && this.#isAwaitedBySaga();
    if (this.#isOwedToSaga) {
      return;
    }
    if (!this.#nested && session.history.steps.length > 0 && promise.abandoned && !this.#outlivesCombinator) {
      replay.detours.delete(this.name);
      await promise.wanted();
    }
    if (promise.block?.closed || attempt.running !== running) {
      await never();
    }
  }

  /**
   * Reports whether the step's saga is open, and an earlier attempt may have reached this step. It is called only
   * during a replay.
   */
  #followsLostAttempt(): boolean {
    const { history, hasResumed } = this.flow.session;
    if (this.promise.block?.closed !== false || hasResumed) {
      return false;
    }
    return history.cancelledAt === undefined || this.flow.cancellation.isRepeat(this.promise);
  }

  /**
   * Reports whether the step has to run although its saga has failed. An earlier attempt may have been interrupted in
   * the middle of the step, so the step may have had its effect. Running it again lets the code after the step add a
   * compensation.
   */
  #isAwaitedBySaga(): boolean {
    const { session, replay } = this.flow;
    const { block, lostAt } = this.promise;
    if (!this.#mayHaveRun || !block?.awaitsSteps) {
      return false;
    }
    const hadLostBefore = this.promise.abandoned && !this.#outlivesCombinator && block.outwards.every(({ stoppedAt }) => lostAt < stoppedAt);
    return !hadLostBefore && new Frontier(session, replay.signals).isEmpty;
  }

  /**
   * Whether the step runs again although its combinator has settled, as after a failed `Promise.all`. The step's `then`
   * callback may still have to add a compensation. This does not apply if another step or wait has beaten the step in a
   * race.
   */
  get #outlivesCombinator(): boolean {
    const { promise } = this;
    return this.#mayHaveRun && promise.hasCallback && !promise.beaten && this.flow.sagas.isInOpen(promise.block);
  }

  /**
   * Returns the reason why the task needs a brief suspension before the step's next try. Returns undefined if the try
   * can start now.
   */
  #reasonToCatchUp(): string | undefined {
    const { flow } = this;
    const { replay } = flow;
    if (this.#nested || !flow.attempt.running) {
      return undefined;
    }
    if (flow.cancelling) {
      return "after cancelling"; // the child task must not keep running during a step that undoes its work
    }
    const mayHaveLost = !this.compensation && flow.stale && replay.onlyWaiting;
    return mayHaveLost || (this.#followsUnreportedSaga() && flow.session.history.hasSpareSagaWait) ? "checking waits" : undefined;
  }

  /**
   * Makes a try, and returns the step's result. After a failure, further tries follow if the handler is still alive
   * when the backoff ends. `index` numbers this try in the history, and `first` is the index of this call's first try.
   */
  async #runTries(index: number, first: number): Promise<unknown> {
    const { policy } = this;
    const { session, replay, admission } = this.flow;
    if (index === first) {
      this.#siblings?.admit(this.name);
      this.#outer?.call?.checkRunning();
    }
    this.flow.innerSteps?.get(this.name)?.beginTry();
    const isDue = this.#rerunMarker !== undefined && (await this.#awaitRerun(this.#rerunMarker));
    while (!isDue && !this.#canStartNow() && !(this.#isLate && !this.#nested)) {
      await this.#waitUntilWanted();
      if (replay.owesRejection ? this.#rerunMarker !== undefined : this.#isOwedToSaga) {
        break;
      }
      if (replay.owesRejection) {
        await replay.rejectionsRepeated();
        continue;
      }
      if (!this.compensation && !admission.isOpen) {
        await admission.admit(`step "${this.name}"`, this.promise, this.name);
        await this.#waitUntilWanted();
      }
      const reason = this.#isOwedToSaga ? undefined : this.#reasonToCatchUp();
      if (!reason) {
        break;
      }
      await this.flow.catchUp(this.promise, this.name, reason);
    }
    if (this.flow.attempt.host.skipsStep) {
      return this.#skip();
    }
    if (this.#rerunMarker !== undefined && replay.owesRejection) {
      this.#contentType = RERUN;
    }
    const barrier = isDue ? session.reruns.barrier(this.name, this.flow.markers.ofOwed()) : undefined;
    if (barrier !== undefined) {
      replay.barriers.set(this.name, barrier);
    }
    let tried;
    try {
      tried = await replay.running(() => this.flow.leftovers.during(this.promise, () => this.#runTry(index, index - first)));
    } finally {
      replay.barriers.delete(this.name);
      this.#endDeferral();
    }
    if (!tried) {
      return never();
    }
    const { step, turn, error } = tried;
    await turn;
    session.history.advance(Infinity, this.#source);
    if (!this.#nested && (!step.error || step.result === FINAL) && !this.#isLate) {
      session.history.seen = { time: session.history.seen.time, own: keyOfOwn(step) };
    }
    if (!step.error) {
      return this.#read(step);
    }
    if (step.result === FINAL) {
      session.history.failures++;
      this.#throwFailure(step, error);
    }
    this.#retried.push(step);
    const intention = intentionIn(error);
    const requested = intention instanceof RetryAfter ? retrySeconds(intention.seconds) : undefined;
    await this.#backOff(index, requested ?? backoffSeconds(policy!, index - first));
    return this.#runTries(index + 1, first);
  }

  /** Stops this step from deferring a cancellation. Other saga steps may still defer it. */
  #endDeferral(): void {
    if (this.#defersCancellation) {
      this.#defersCancellation = false;
      this.flow.session.sagaSteps.end();
    }
  }

  /**
   * Replaces a new step in a replay test with a wait that never finishes, so that the other branches get as far as they
   * can.
   */
  async #skip(): Promise<never> {
    const { flow, name, promise } = this;
    const starts = !promise.block?.closed && (!flow.draining || this.compensation);
    if (starts) {
      flow.attempt.host.skipsStep!(name);
      flow.replay.hasSkippedRerun ||= this.#rerunMarker !== undefined;
    }
    if (starts && flow.attempt.running) {
      await flow.wait(promise, name, [{ kind: "STEP_RUN", name }]);
    }
    return never();
  }

  /**
   * Calls the step's function once, and records its result or its failure. Returns undefined without calling the
   * function if the step's saga has failed in the meantime. `earlier` is the number of this call's earlier tries.
   */
  async #runTry(index: number, earlier: number): Promise<{ step: Json; turn: Promise<void>; error?: unknown } | undefined> {
    const { flow, name, policy } = this;
    const { session } = flow;
    await session.reserve(name, 1);
    if (session.history.failures > 0) {
      await flow.markers.start(name);
    }
    // A nested step does not send new waits while saga steps run. The masters reject the waits of a cancelled task, and
    // that error would end the enclosing saga step.
    const flushing = this.#nested && session.sagaSteps.running > 0 ? undefined : session.flush();
    if (flushing) {
      await flushing;
    }
    // A saga's first step need not wait until the masters know of the saga, unless a compensation has already been
    // added.
    const announcing = session.announceSaga();
    if (announcing && flow.sagas.hasCompensations) {
      await announcing;
    } else {
      announcing?.catch(() => undefined); // the next step repeats the request
    }
    if (this.#calledAfterStop) {
      // A concurrency limiter starts its next step before the stop error has reached the handler, so let that error
      // arrive first.
      await new Promise((resolve) => setImmediate(resolve));
    }
    if (!this.#nested && session.history.hasSagaWait) {
      this.#defersCancellation = this.compensation !== undefined || this.promise.block !== undefined;
      const held = session.sagaSteps.admit(this.#defersCancellation);
      if (held) {
        await held;
      }
    }
    const isOwed = this.#isOwedToSaga || this.#isAwaitedBySaga();
    this.#isOwedToSaga = false;
    this.#mayHaveRun = false;
    if (this.promise.block?.closed && !isOwed) {
      session.history.count--;
      return undefined;
    }
    if (flow.draining && !this.#nested && !this.compensation && !isOwed) {
      session.history.count--;
      throw new Error(`step "${name}" was not started: the handler has failed`);
    }
    if (flow.attempt.stopping && !this.#calledAfterStop) {
      session.history.count--;
      throw new Stopped(flow.attempt.stopping);
    }
    flow.permanent.delete(name);
    const { failed } = flow;
    // Once the function has returned, the step has had its effect, and an error must not count as a failed try.
    let returned = false;
    let step: Json;
    let error: unknown;
    const began = now();
    flow.attempt.noteStep(name, true);
    try {
      const value = await (policy ? callWithTimeout(policy.timeout, session.attempt.signal, (signal) => insideStep(this, () => this.act({ signal }))) : insideStep(this, this.act as () => unknown));
      flow.innerSteps?.get(name)?.checkComplete();
      flow.innerSteps?.delete(name);
      returned = true;
      step = this.#encode(value);
    } catch (thrown) {
      const e = policy ? thrown : flow.attempt.applyRetryRules(thrown);
      const intention = intentionIn(e);
      const last = !policy || intention instanceof Permanent || earlier + 1 >= (policy.maxAttempts ?? 3);
      step = { name, index, error: describeTry(e, session), result: last ? FINAL : "", content_type: this.#nested ? NESTED : undefined };
      error = e;
      // In a cancelled task, an interrupted step runs again so that its saga can undo it, and the saga needs the step's
      // result for that. If the last try of such a step fails, only the attempt fails, and the next attempt runs the
      // step again.
      const isRetriedWithTask = !policy || (last && !(intention instanceof Permanent) && flow.cancellation.isRepeat(this.promise));
      if (isRetriedWithTask || returned || session.attempt.stopping || [Snooze, CannotRun, Unwell].some((type) => intention instanceof type)) {
        flow.attempt.noteStepError({ name, began }, this.#outer?.name, e);
        const isHandlerStep = !this.#nested && !this.compensation;
        if (returned || !isHandlerStep || !this.#recordsError(e)) {
          if (isHandlerStep && !this.#replaysOldError) {
            await this.#otherBranchesCaughtUp();
          }
          this.#leaveUnrecorded(step, e, isHandlerStep ? new Frontier(session, flow.replay.signals) : undefined);
          if (this.compensation && intention instanceof Permanent) {
            await this.#recordFailedCompensation(this.compensation.fail(step, e), flow.failed - failed);
          }
          throw e;
        }
      } else {
        flow.attempt.stepFailed(name, e);
      }
    } finally {
      flow.attempt.noteStep(name, false);
    }
    flow.admission.unrecorded.delete(name);
    step.elapsed = duration(now() - began);
    step.concurrent_failures = flow.failed - failed || undefined;
    return { step, error, ...(await record(flow, step, () => this.#endDeferral(), this.#isLate)) };
  }

  /**
   * Records that this compensation has failed permanently, and marks the place of the failure. It leaves out the entries
   * that an earlier run has recorded. `concurrentFailures` is the number of failed tries that were recorded while the
   * compensation ran.
   */
  async #recordFailedCompensation(entry: Json, concurrentFailures: number): Promise<void> {
    const { session, markers } = this.flow;
    const { history } = session;
    if (!session.knows(COMPENSATIONS)) {
      return;
    }
    const latest = history.positions.get(keyOf({ kind: "STEP_FAILURE", name: this.name, index: entry.index - 1 }));
    try {
      if (history.steps[latest ?? -1]?.result !== entry.result) {
        history.count++;
        entry.concurrent_failures = concurrentFailures || undefined;
        const { turn } = await record(this.flow, entry, () => this.#endDeferral(), this.#isLate);
        await turn;
      }
      if (markers.failedAt(this.name) === undefined) {
        this.#endDeferral();
        await markers.markFailure(this.name);
      }
    } catch (e) {
      if (!permanentIn(e)) {
        throw e; // a full history, in contrast, must not keep the other compensations from running
      }
    }
  }

  /**
   * Reports whether to record the error of a step that has no retry policy. Only a plain `Permanent` is recorded,
   * because a replay can recreate that error, but not an instance of another class.
   */
  #recordsError(error: unknown): boolean {
    const isPlain = error instanceof Permanent && error.name === "Permanent";
    return isPlain && !this.#replaysOldError && !this.flow.attempt.stopping;
  }

  /**
   * Resolves when the handler's other branches have replayed as far as they can. Any history entry that is still
   * unreached then comes after this step.
   *
   * The caller must wait for this before it creates a `Frontier`. I/O may delay another branch on its way to a recorded
   * wait or reply, and that entry would look as if an earlier run had continued after this step.
   */
  async #otherBranchesCaughtUp(): Promise<void> {
    const { session, replay, attempt } = this.flow;
    const isDone = (): boolean => attempt.stopReason !== undefined || new Frontier(session, replay.signals).isEmpty;
    if (!replay.over && !isDone()) {
      await replay.until(() => isDone() || replay.passesGaps());
    }
  }

  /**
   * Whether the handler has already acted on this step's error, in a run under an earlier SDK release. The error must
   * not be recorded now, because it would come after the entries that depend on it.
   */
  get #replaysOldError(): boolean {
    return this.#wasContinued || this.#contentType === RERUN;
  }

  /** Whether an earlier SDK release has recorded that the handler continued after this step's error. */
  get #wasContinued(): boolean {
    return this.flow.markers.failedAt(this.name) !== undefined;
  }

  /**
   * Does the bookkeeping for a failed try that is not recorded in the history. `frontier` is undefined for a
   * compensation, after whose error the handler may continue, and for a nested step.
   */
  #leaveUnrecorded(failure: Json, error: unknown, frontier: Frontier | undefined): void {
    const { flow, name, promise } = this;
    flow.session.history.count--;
    flow.cancellation.noteUnrecordedError(promise, error);
    if (!this.policy) {
      flow.replay.detours.delete(name);
    }
    // A saga must not record an error from a compensation, because a retry has to run that step again.
    if (permanentIn(error) && !this.call) {
      flow.permanent.set(name, failure);
    }
    if (frontier && promise.block && flow.attempt.stopReason) {
      // The attempt has to fail even if the error never reaches the handler. A suspension would wrongly tell the
      // masters that no step was interrupted.
      flow.sagas.failure ??= { error: new Stopped(flow.attempt.stopReason) };
    }
    this.#siblings?.unrecorded.set(name, error);
    if (frontier && !this.#wasContinued) {
      flow.admission.unrecorded.add({ step: name, error, promise, frontier });
    }
  }

  #encode(value: unknown): Json {
    const { name } = this;
    let result: string;
    try {
      result = encode(value, `the result of step "${name}"`) ?? "";
    } catch (e) {
      throw new Permanent(`what step "${name}" returns cannot be recorded: ${(e as Error).message}`);
    }
    const size = Buffer.byteLength(result, "base64");
    if (size > largest()) {
      throw new Permanent(`step "${name}" returns ${size} bytes, want at most ${largest()}`);
    }
    return { name, result, content_type: this.#contentType ?? (result && CONTENT_TYPE) };
  }

  #throwFailure({ index = 0, error }: Json, cause?: unknown): never {
    this.#lacksRecord = false;
    this.flow.tries.set(this.name, index + 1);
    this.#countUsage(error, 0);
    const failure = this.policy
      ? new StepFailed(this.name, textOfTry(error), cause === undefined ? undefined : { cause })
      : (cause ?? new Permanent(textOfTry(error)));
    this.#outer?.call?.noteFailure(this.name, failure);
    this.#siblings?.outcomes.push({ name: this.name, error: failure });
    throw failure;
  }

  #read(step: Json): unknown {
    this.#lacksRecord = false;
    this.#siblings?.outcomes.push({ name: this.name, record: step });
    this.#countUsage("", decodedSize(step.result));
    return read(step);
  }

  /**
   * Counts the finished step and its failed tries towards the history size at which the handler should restart. The
   * tries are counted only now, because a replay does not deliver them separately.
   */
  #countUsage(error: string, resultBytes: number): void {
    const { session } = this.flow;
    if (this.#nested) {
      return;
    }
    for (const failure of this.#retried) {
      session.consume(this.name + failure.error);
      session.consume(this.name); // the backoff is an entry of its own
    }
    session.consume(this.name + error, 0, resultBytes);
  }

  async #backOff(index: number, seconds: number): Promise<void> {
    const { flow, name } = this;
    await flow.replay.preparing(flow.session.checkWait(name, seconds));
    if (this.#nested) {
      // A nested step waits in memory, because the outer step prevents a suspension.
      await pause(seconds, flow.attempt.signal);
      if (flow.attempt.stopping) {
        throw new Stopped(flow.attempt.stopping);
      }
      return;
    }
    const backoff = flow.wait(this.promise, name, [{ kind: "STEP_BACKOFF", name, index, patience: duration(Math.max(seconds, 0)) }]);
    await flow.cancellation.awaitBackoff(this.promise, backoff);
  }
}
