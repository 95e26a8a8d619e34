/** Running a step: its function, its retry policy, and the record of what it returned. */

import { clearTimeout, setImmediate, setTimeout } from "node:timers";

import { type Duration, duration, toSeconds } from "../core/durations.js";
import { CannotRun, Permanent, RetryAfter, Snooze, StepFailed, Stopped, Unwell } from "../core/errors.js";
import { intentionIn, permanentIn } from "../core/intentions.js";
import { now, pause } from "../core/pause.js";
import { retrySeconds } from "../core/retry-delay.js";
import { decodedSize, largest } from "../core/size-limits.js";
import { CONTENT_TYPE, decodeContent, encode, type Json } from "../core/values.js";
import type { Admission } from "./admission.js";
import type { Cancellation } from "./cancellation.js";
import { insideStep, runningStep } from "./context.js";
import { describeTry, textOfTry } from "./failure.js";
import { Frontier } from "./frontier.js";
import { FINAL, keyOf, NESTED } from "./history.js";
import type { Leftovers } from "./leftovers.js";
import { markerName } from "./marker-name.js";
import type { Owner } from "./protocols.js";
import type { Replay } from "./replay.js";
import { RERUN } from "./reruns.js";
import type { Session } from "./session.js";
import type { Sagas } from "./unfinished-sagas.js";
import { type Durable, never } from "./wait.js";


/**
 * The retry policy and the timeout of one step. Failed tries are recorded, and do not count as failed attempts of the
 * task. The task is suspended during the backoff, which RetryAfter overrides. After the last try, or Permanent, the
 * step throws StepFailed.
 */
export interface StepPolicy {
  /** How many tries may fail. Default: 3. */
  maxAttempts?: number | undefined;
  /** The first delay, which doubles after each failure, and the longest one. Default: 1 s and 10 minutes. */
  backoff?: { base?: Duration | undefined; max?: Duration | undefined } | undefined;
  /** The limit of one try, after which the function's signal is aborted and its result is ignored. Default: none. */
  timeout?: Duration | undefined;
}

/** The function of a step. With a policy, it gets a signal for the timeout and for the end of the attempt. */
export type Act<Result> = (context: { signal: AbortSignal }) => Result | Promise<Result>;

/** @internal The parts of Workflow that a step uses. Workflow documents the members. */
export interface StepHost {
  readonly attempt: Owner;
  readonly session: Session;
  readonly replay: Replay;
  readonly admission: Admission;
  readonly cancellation: Cancellation;
  readonly leftovers: Leftovers;
  readonly sagas: Sagas;
  readonly markers: {
    failedAt(step: string): number | undefined;
    ofOwed(): string[];
    record(marker: Json): Promise<void>;
    start(name: string): Promise<void>;
  };
  readonly tries: Map<string, number>;
  readonly permanent: Map<string, Json>;
  readonly cancelling: boolean;
  readonly draining: boolean;
  readonly stale: boolean;
  failed: number;
  catchUp(promise: Durable<any>, name: string, note: string): Promise<unknown>;
  checkType(kind: "STEP_RUN" | "STEP_CALL", names: string[]): Promise<void>;
  deliver(position: number): Promise<Json>;
  wait(promise: Durable<any>, name: string, parks: Json[], checked?: Promise<void>): Promise<Json[]>;
}

/** @internal One call of a step. */
export class Step {
  readonly #outer = runningStep();
  readonly #nested = this.#outer !== undefined;
  /** The content type of its result, if that is not plain JSON's. */
  #contentType: string | undefined = this.#nested ? NESTED : undefined;
  /** Whether it was called after the handler was told to stop, as for a cleanup. */
  #afterStop = false;
  #defersCancellation = false;
  /** Whether it belongs to a saga, and an earlier attempt may have been running it. */
  #mayHaveRun = false;
  /** Whether its next try starts although its saga has failed. */
  #isOwedToSaga = false;
  /** The failed tries that another try has followed. */
  readonly #retried: Json[] = [];
  /** The position of the marker of reruns.ts that names it. */
  #marker: number | undefined;
  /** Whether the history lacks the error that this call throws. */
  #lacksRecord = true;

  constructor(
    readonly flow: StepHost,
    readonly promise: Durable<any>,
    readonly name: string,
    readonly act: Act<unknown>,
    readonly policy: StepPolicy | undefined,
    readonly compensation: boolean,
  ) {}

  /** Returns the recorded result. It runs the function if there is none. */
  async run(): Promise<unknown> {
    const { reruns } = this.flow.session;
    try {
      const result = await this.#replay();
      reruns.noteResult(this.name);
      return result;
    } catch (e) {
      if (this.#lacksRecord && !this.#nested) {
        reruns.noteFailure(this.name);
      }
      throw e;
    }
  }

  /** Replays the failed tries, and continues after them. */
  async #replay(): Promise<unknown> {
    const { flow, name, policy } = this;
    const { positions, steps, asked } = flow.session.history;
    this.#afterStop = flow.attempt.stopping !== undefined;
    if (!this.#nested) {
      flow.cancellation.noteStep(this.promise);
    }
    const first = flow.tries.get(name) ?? 0;
    let index = first;
    for (let at; (at = positions.get(keyOf({ kind: "STEP_FAILURE", name, index }))) !== undefined; index++) {
      if (steps[at]!.result === FINAL) {
        asked.add(keyOf(steps[at]!));
        this.#giveUp(await flow.deliver(at));
      }
      this.#retried.push(steps[at]!);
    }
    const key = keyOf({ kind: "STEP_RUN", name });
    const recorded = positions.get(key);
    asked.add(key);
    this.#marker = this.#nested ? undefined : flow.session.reruns.markerOf(name);
    const from = Math.min(flow.markers.failedAt(name) ?? Infinity, this.#marker ?? Infinity);
    if (from < Infinity && !(this.promise.block && flow.session.history.compensates)) {
      flow.replay.detours.set(name, { from, to: recorded ?? Infinity });
    }
    if (recorded !== undefined) {
      this.#releaseRejection(steps[recorded]!);
      return this.#read(await flow.deliver(recorded));
    }
    if (policy) {
      check(name, policy);
    }
    await flow.checkType("STEP_RUN", [name]); // meanwhile, a race around this step subscribes to its members
    if (policy && index > first) {
      await this.#wanted();
      await this.#backOff(index - 1, delay(policy, index - 1 - first));
    }
    return this.#run(index, first);
  }

  /**
   * Lets a replay pass a rejection if the handler has called the failed step again after it, with success. A loop does
   * that if it uses one name for all tries to pay. No replay can get the error again, and the result is no effect of the
   * rejected request.
   */
  #releaseRejection(done: Json): void {
    if (this.#marker !== undefined && done.content_type !== RERUN) {
      this.flow.session.requests.release();
      this.flow.replay.review();
    }
  }

  /** Reports whether the step runs now, because an owed rejection may need its error. */
  async #awaitRerun(marker: number): Promise<boolean> {
    const { replay } = this.flow;
    await replay.turn(marker);
    return replay.owes && !this.promise.lost;
  }

  /** Reports whether a try can start without `#wanted`, admission and `#reasonToCatchUp`, as most can. */
  #isClear(): boolean {
    const { flow, promise } = this;
    const mayCatchUp = flow.cancelling || flow.stale || this.#followsUnreportedSaga();
    return flow.admission.isOpen && !(flow.replay.behind || flow.replay.owes || promise.lost || promise.block?.closed || mayCatchUp);
  }

  /**
   * Reports whether a child task has yet to tell the masters that its last saga has closed. They would interrupt the step for a
   * compensating run that has nothing to undo. Another branch may open a saga before each suspension, so a step gets only one.
   */
  #followsUnreportedSaga(): boolean {
    const { attempt, session } = this.flow;
    const { history } = session;
    if (history.inSaga !== false || !history.hasSagaWait || attempt.assignment.is_child !== true || this.#afterStop) {
      return false;
    }
    return !history.positions.has(keyOf({ kind: "STEP_SLEEP", name: markerName(this.name, "checking waits") }));
  }

  /** Resolves unless the history shows that the step's race is over, its saga has failed, or its handler has ended. */
  async #wanted(): Promise<void> {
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

  /** Is called in a replay. It reports whether the step's saga is open here, and an earlier attempt may have got this far. */
  #followsLostAttempt(): boolean {
    const { history, hasResumed } = this.flow.session;
    if (this.promise.block?.closed !== false || hasResumed) {
      return false;
    }
    return history.cancelledAt === undefined || this.flow.cancellation.isRepeat(this.promise);
  }

  /**
   * Reports whether the step's saga has failed in the replay, and may have been waiting for this step when an attempt was
   * cut off. The step then runs again, so that its branch can add a compensation.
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
   * Whether the step is repeated although its combinator has settled, as after a failed Promise.all. Its callback may have a
   * compensation to add. A step that another step or wait has beaten in a race is given up.
   */
  get #outlivesCombinator(): boolean {
    const { promise } = this;
    return this.#mayHaveRun && promise.hasCallback && !promise.beaten && this.flow.sagas.isInOpen(promise.block);
  }

  /** Returns why the task has to be suspended for a moment before a try, if it has to. */
  #reasonToCatchUp(): string | undefined {
    const { flow } = this;
    const { replay } = flow;
    if (this.#nested || !flow.attempt.running) {
      return undefined;
    }
    if (flow.cancelling) {
      return "after cancelling"; // the child must not run on beside a step that undoes its work
    }
    const mayHaveLost = !this.compensation && flow.stale && replay.onlyWaiting;
    return mayHaveLost || (this.#followsUnreportedSaga() && flow.session.history.hasSpareSagaWait) ? "checking waits" : undefined;
  }

  /** Makes a try, and further ones if the handler lives until their backoff ends. */
  async #run(index: number, first: number): Promise<unknown> {
    const { policy } = this;
    const { session, replay, admission } = this.flow;
    const isDue = this.#marker !== undefined && (await this.#awaitRerun(this.#marker));
    while (!isDue && !this.#isClear()) {
      await this.#wanted();
      if (replay.owes ? this.#marker !== undefined : this.#isOwedToSaga) {
        break;
      }
      if (replay.owes) {
        await replay.rejectionsRepeated();
        continue;
      }
      if (!this.compensation && !admission.isOpen) {
        await admission.admit(`step "${this.name}"`, this.promise, this.name);
        await this.#wanted();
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
    if (this.#marker !== undefined && replay.owes) {
      this.#contentType = RERUN;
    }
    const barrier = isDue ? session.reruns.barrier(this.name, this.flow.markers.ofOwed()) : undefined;
    if (barrier !== undefined) {
      replay.barriers.set(this.name, barrier);
    }
    let tried;
    try {
      tried = await replay.running(() => this.flow.leftovers.during(this.promise, () => this.#try(index, index - first)));
    } finally {
      replay.barriers.delete(this.name);
      this.#endDeferral();
    }
    if (!tried) {
      return never();
    }
    const { step, turn, error } = tried;
    await turn;
    session.history.given = Infinity;
    if (!this.#nested && (!step.error || step.result === FINAL)) {
      session.history.seen = { time: session.history.seen.time, own: keyOfOwn(step) };
    }
    if (!step.error) {
      return this.#read(step);
    }
    if (step.result === FINAL) {
      session.history.failures++;
      this.#giveUp(step, error);
    }
    this.#retried.push(step);
    const intention = intentionIn(error);
    const requested = intention instanceof RetryAfter ? retrySeconds(intention.seconds) : undefined;
    await this.#backOff(index, requested ?? delay(policy!, index - first));
    return this.#run(index + 1, first);
  }

  /** Lets a cancellation proceed, as far as this step is concerned. */
  #endDeferral(): void {
    if (this.#defersCancellation) {
      this.#defersCancellation = false;
      this.flow.session.sagaSteps.end();
    }
  }

  /** In a replay test, a new step is a wait that never ends, so that other branches get as far as they can. */
  async #skip(): Promise<never> {
    const { flow, name, promise } = this;
    const starts = !promise.block?.closed && (!flow.draining || this.compensation);
    if (starts) {
      flow.attempt.host.skipsStep!(name);
      flow.replay.hasSkippedRerun ||= this.#marker !== undefined;
    }
    if (starts && flow.attempt.running) {
      await flow.wait(promise, name, [{ kind: "STEP_RUN", name }]);
    }
    return never();
  }

  /** Calls the function once, and records its result or its failure. It does not if the saga has failed meanwhile. */
  async #try(index: number, earlier: number): Promise<{ step: Json; turn: Promise<void>; error?: unknown } | undefined> {
    const { flow, name, policy } = this;
    const { session } = flow;
    await session.reserve(name, 1);
    if (session.history.failures > 0) {
      await flow.markers.start(name);
    }
    // A cancelled task starts no waits, and the error would end the saga's step around this one.
    const flushing = this.#nested && session.sagaSteps.running > 0 ? undefined : session.flush();
    if (flushing) {
      await flushing;
    }
    // A saga's first step need not wait for the masters, unless its compensation was added before it.
    const announcing = session.announceSaga();
    if (announcing && flow.sagas.hasCompensations) {
      await announcing;
    } else {
      announcing?.catch(() => undefined); // the next step repeats the request
    }
    if (this.#afterStop) {
      // A limiter starts its next step before the error has reached the handler.
      await new Promise((resolve) => setImmediate(resolve));
    }
    if (!this.#nested && session.history.hasSagaWait) {
      this.#defersCancellation = this.compensation || this.promise.block !== undefined;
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
    if (flow.attempt.stopping && !this.#afterStop) {
      session.history.count--;
      throw new Stopped(flow.attempt.stopping);
    }
    flow.permanent.delete(name);
    const { failed } = flow;
    let returned = false; // then the step has had its effect, and must not look like a failed try
    let step: Json;
    let error: unknown;
    const began = now();
    flow.attempt.noteStep(name, true);
    try {
      const value = await (policy ? this.#within(policy.timeout) : insideStep(name, this.act as () => unknown));
      returned = true;
      step = this.#encode(value);
    } catch (e) {
      const intention = intentionIn(e);
      const last = !policy || intention instanceof Permanent || earlier + 1 >= (policy.maxAttempts ?? 3);
      step = { name, index, error: describeTry(e, session), result: last ? FINAL : "", content_type: this.#nested ? NESTED : undefined };
      error = e;
      // Without the result of a repeat, its saga cannot undo the step. So its last try only fails the attempt.
      const isRetriedWithTask = !policy || (last && !(intention instanceof Permanent) && flow.cancellation.isRepeat(this.promise));
      if (isRetriedWithTask || returned || session.attempt.stopping || [Snooze, CannotRun, Unwell].some((type) => intention instanceof type)) {
        flow.attempt.noteStepError({ name, began }, this.#outer, e);
        const isHandlerStep = !this.#nested && !this.compensation;
        if (returned || !isHandlerStep || !this.#recordsError(e)) {
          if (isHandlerStep && !this.#replaysOldError) {
            await this.#otherBranchesCaughtUp();
          }
          this.#leaveUnrecorded(step, e, isHandlerStep ? new Frontier(session, flow.replay.signals) : undefined);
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
    return { step, error, ...(await record(flow, step, () => this.#endDeferral())) };
  }

  /** Reports whether the error of a step without a policy is recorded. A replay can make an equal Permanent, but no instance of another class. */
  #recordsError(error: unknown): boolean {
    const isPlain = error instanceof Permanent && error.name === "Permanent";
    return isPlain && !this.#replaysOldError && !this.flow.attempt.stopping;
  }

  /**
   * Resolves when the rest of the history can only follow this step. I/O may delay another branch on its way to an open wait or
   * a reply. Until that branch gets there, a Frontier would take its entry for a sign that an earlier run has continued.
   */
  async #otherBranchesCaughtUp(): Promise<void> {
    const { session, replay, attempt } = this.flow;
    const isDone = (): boolean => attempt.stopReason !== undefined || new Frontier(session, replay.signals).isEmpty;
    if (!replay.over && !isDone()) {
      await replay.until(() => isDone() || replay.passesGaps());
    }
  }

  /** Whether a marker of an earlier SDK shows that the history depends on this step's error. A record would come too late. */
  get #replaysOldError(): boolean {
    return this.#wasContinued || this.#contentType === RERUN;
  }

  /** Whether an earlier SDK has recorded that the handler continued from this step's error. */
  get #wasContinued(): boolean {
    return this.flow.markers.failedAt(this.name) !== undefined;
  }

  /** Notes a failed try that the history does not get. Without a frontier, the handler may continue from its error. */
  #leaveUnrecorded(failure: Json, error: unknown, frontier: Frontier | undefined): void {
    const { flow, name, promise } = this;
    flow.session.history.count--;
    flow.cancellation.noteUnrecordedError(promise, error);
    if (!this.policy) {
      flow.replay.detours.delete(name);
    }
    if (permanentIn(error) && !this.compensation) {
      flow.permanent.set(name, failure);
    }
    if (frontier && promise.block && flow.attempt.stopReason) {
      // The error may not reach the handler. A suspension would tell the masters that no step was cut off.
      flow.sagas.failure ??= { error: new Stopped(flow.attempt.stopReason) };
    }
    if (frontier && !this.#wasContinued) {
      flow.admission.unrecorded.add({ step: name, error, promise, frontier });
    }
  }

  async #within(timeout: Duration | undefined): Promise<unknown> {
    const { signal: stopped } = this.flow.session.attempt;
    const controller = new AbortController();
    const stop = (): void => controller.abort(stopped.reason);
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      const arm = (seconds: number): void => {
        timer = setTimeout(() => (seconds > 86400 ? arm(seconds - 86400) : expire()), 1000 * Math.min(seconds, 86400));
      };
      const expire = (): void => {
        const error = new DOMException(`timed out after ${toSeconds(timeout!)} s`, "TimeoutError");
        reject(error);
        controller.abort(error);
      };
      if (timeout !== undefined) {
        arm(toSeconds(timeout));
      }
    });
    stopped.addEventListener("abort", stop);
    if (stopped.aborted) {
      stop();
    }
    try {
      return await Promise.race([insideStep(this.name, () => this.act({ signal: controller.signal })), late]);
    } finally {
      clearTimeout(timer);
      stopped.removeEventListener("abort", stop);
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

  #giveUp({ index = 0, error }: Json, cause?: unknown): never {
    this.#lacksRecord = false;
    this.flow.tries.set(this.name, index + 1);
    this.#consume(error, 0);
    if (!this.policy) {
      throw cause ?? new Permanent(textOfTry(error));
    }
    throw new StepFailed(this.name, textOfTry(error), cause === undefined ? undefined : { cause });
  }

  #read(step: Json): unknown {
    this.#lacksRecord = false;
    this.#consume("", decodedSize(step.result));
    return read(step);
  }

  /** Counts the step when it ends. Its earlier tries count only now, because a replay does not deliver them. */
  #consume(error: string, resultBytes: number): void {
    const { session } = this.flow;
    if (this.#nested) {
      return;
    }
    for (const failure of this.#retried) {
      session.consume(this.name + failure.error);
      session.consume(this.name); // the backoff
    }
    session.consume(this.name + error, 0, resultBytes);
  }

  async #backOff(index: number, seconds: number): Promise<void> {
    const { flow, name } = this;
    await flow.replay.preparing(flow.session.checkWait(name, seconds));
    if (this.#nested) {
      await pause(seconds, flow.attempt.signal); // the outer step keeps the task from being suspended
      if (flow.attempt.stopping) {
        throw new Stopped(flow.attempt.stopping);
      }
      return;
    }
    const backoff = flow.wait(this.promise, name, [{ kind: "STEP_BACKOFF", name, index, patience: duration(Math.max(seconds, 0)) }]);
    await flow.cancellation.awaitBackoff(this.promise, backoff);
  }
}

/**
 * @internal Has the masters record a step. `turn` resolves when the handler may see it.
 *
 * The masters record the step of a cancelled task, but answer as if its attempt were lost. That must not stop the running
 * steps of sagas. `endDeferral` takes the calling step out of those.
 */
export async function record(flow: StepHost, step: Json, endDeferral?: () => void): Promise<{ turn: Promise<void> }> {
  const { session, replay } = flow;
  const announcing = replay.over ? undefined : session.announceSaga();
  if (announcing) {
    await announcing.catch(() => undefined); // the step has had its effect, and must be recorded all the same
  }
  if (replay.over) {
    return { turn: new Promise(() => undefined) };
  }
  const { attempt, history } = session;
  const position = history.steps.length + history.recorded++;
  history.asked.add(keyOfOwn(step));
  flow.failed += step.error ? 1 : 0;
  replay.unconfirmed.add(position);
  try {
    const sealed = step.error ? step : (attempt.sealer?.seal(step) ?? step);
    const outcome = await attempt.request(history.weigh(sealed));
    if (session.sagaSteps.mayBeCancellation(outcome)) {
      if (runningStep()) {
        return { turn: replay.turn(position) }; // the step around this one has to run to its end
      }
      endDeferral?.();
      replay.unconfirmed.delete(position); // the nested steps of the others must get their turns
      await session.sagaSteps.outlast();
    }
    session.confirm(step.name, outcome);
    return { turn: replay.turn(position) };
  } finally {
    replay.unconfirmed.delete(position);
  }
}

function keyOfOwn({ name, index, error }: Json): string {
  return keyOf({ kind: error ? "STEP_FAILURE" : "STEP_RUN", name, index });
}

/** @internal Returns the result in a step. */
export function read({ name, result, content_type, key }: Json): unknown {
  try {
    return decodeContent({ data: result, type: content_type, key });
  } catch (e) {
    throw new Permanent(`read what step "${name}" has left: ${(e as Error).message}`);
  }
}

function check(name: string, { maxAttempts = 3, backoff = {}, timeout = 1, ...unknown }: StepPolicy): void {
  const valid = Number.isInteger(maxAttempts) && maxAttempts >= 1 && toSeconds(timeout) > 0 && toSeconds(backoff.base ?? 0) >= 0 && toSeconds(backoff.max ?? 0) >= 0;
  const dropsBackoff = typeof backoff !== "object" || Object.keys(backoff).some((key) => key !== "base" && key !== "max");
  if (!valid || dropsBackoff || Object.keys(unknown).length > 0) {
    throw new Permanent(`the policy of step "${name}" is invalid: want maxAttempts of 1 or more, backoff: { base, max } and a positive timeout`);
  }
}

/** Returns the delay after a number of earlier failures, with jitter. */
function delay({ backoff = {} }: StepPolicy, earlier: number): number {
  const base = toSeconds(backoff.base ?? 1);
  return Math.min(base * 2 ** Math.min(earlier, 64), toSeconds(backoff.max ?? Math.max(base, 600))) * (0.8 + 0.4 * Math.random());
}
