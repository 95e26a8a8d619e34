/**
 * This module implements the durable operations behind the methods of `Attempt`: steps, sleeps, signals, child tasks,
 * sagas and restarts.
 *
 * A run is one call of a handler, from the start of its code. A branch is a part of a run that is concurrent with other
 * parts, such as a member of `Promise.all`. A park is a wait in the format of the masters' API.
 */

import { nextTick } from "node:process";

import { type Duration, duration, toSeconds } from "../core/durations.js";
import { CannotDecrypt, NotInTime, Permanent, Stopped, TaskCancelled, TaskDead, TaskFailed } from "../core/errors.js";
import { COMPENSATIONS } from "../core/feature.js";
import { now } from "../core/pause.js";
import { type Checked, isPending, listIssues, type StandardSchema } from "../core/schema.js";
import { decodedSize, SEALED } from "../core/size-limits.js";
import { decodeContent, type Json, WITHHELD } from "../core/values.js";
import { Call, type Definition } from "../tasks/call.js";
import { Admission } from "./admission.js";
import { Branches } from "./branches.js";
import { Cancellation } from "./cancellation.js";
import type { CompensationCall } from "./compensation.js";
import { enclosingStep, runningBlock, runningStep } from "./context.js";
import { fanOutName, InputDigests } from "./digests.js";
import { isMarker, keyOf, MAX_NAME, SIGNAL, type ResultSource } from "./history.js";
import type { InnerSteps } from "./inner-steps.js";
import { fetchBlobs, fetchOmitted, Input, listInputs } from "./inputs.js";
import { Leftovers } from "./leftovers.js";
import { Markers } from "./markers.js";
import { noteDurableTurn, unobserved } from "./promises.js";
import type { WorkflowAttempt } from "./protocols.js";
import { Publisher, VALIDATOR } from "./published.js";
import { Replay } from "./replay.js";
import { checkRestart } from "./restarts.js";
import { sagaInStepError } from "./replay-errors.js";
import { type OnFailure, Saga } from "./saga.js";
import { Session } from "./session.js";
import type { Decoded } from "./signals.js";
import type { Act, StepPolicy } from "./step-policy.js";
import { read } from "./step-records.js";
import { Step } from "./step-runner.js";
import { isNewWarning } from "./task-warnings.js";
import { TIMES } from "./times.js";
import { Sagas } from "./unfinished-sagas.js";
import { Durable, never } from "./wait.js";

/**
 * How long an attempt may run steps before it checks whether its waits have finished. Each check costs a suspension, so
 * quick steps share one check.
 */
const STALE_SECONDS = 1;
/** The maximum number of child calls that an error or a warning lists by name. */
const MAX_NAMED_CALLS = 5;
/** The words with which the error messages about an invalid name begin. */
const NAME_SUBJECT = "the name of a step, signal or published value";

/** The options of a wait for a signal or a request. */
export interface SignalOptions<Value> {
  /**
   * How long to wait, in seconds or as text such as `"5m"`. After this time, the wait throws `NotInTime`. Default: no
   * limit.
   */
  timeout?: Duration | undefined;
  /**
   * A schema that validates the signal's payload. An invalid signal is skipped, and an invalid request is rejected.
   * Default: no validation.
   */
  input?: StandardSchema<any, Value> | undefined;
}

/** A signal that a handler has received. */
export interface Signal<Value> {
  /** The signal's payload, decoded and validated by the wait's schema if there is one. */
  value: Value;
  /** The verified name of the sender's token, or `""` if the sender had no token. */
  sender: string;
  /** The time at which the cluster accepted the signal. */
  time: Date;
}

/**
 * A request that a handler has received: a signal whose sender may be waiting for an answer. Only the first answer or
 * rejection counts.
 */
export interface IncomingRequest<Value, Answer> extends Signal<Value> {
  /**
   * Decides whether to carry out the request, and records the verdict. A replay gets the recorded verdict without
   * calling `check`, so new code can change the rules while workflows are running.
   *
   * Call `validate` at most once, before you answer. An accepted request costs one step, and can still be rejected
   * later.
   *
   * @param check Gets the request's value, and returns a reason to reject the request, or undefined to accept it. The
   *   function may be async. It must have no side effects, steps or waits. An error that it throws fails the attempt.
   * @returns True if the request is accepted, and false if it has been rejected.
   * @throws Permanent if the request has already been validated or answered.
   * @throws TypeError if `check` returns a reason that is not a string.
   */
  validate(this: void, check: (value: Value) => string | void | Promise<string | void>): Promise<boolean>;
  /**
   * Answers the request. The promise resolves when the answer is recorded.
   *
   * @param value The value that the sender's `ask` returns.
   * @throws Permanent if the value cannot be encoded, or is too large.
   */
  answer(this: void, value: Answer): Promise<void>;
  /**
   * Rejects the request, so that the sender's `ask` throws `RequestRejected`. The promise resolves when the rejection
   * is recorded. If a timeout or a shutdown has stopped the attempt, the call does nothing, because the next attempt
   * continues with the request.
   *
   * @param reason The explanation for the sender. It is not encrypted, even if the task is.
   */
  reject(this: void, reason: string): Promise<void>;
}

/** The options for starting child tasks. */
export interface ChildOptions {
  /** Whether the child tasks inherit the calling task's priority, labels and trace. Default: true. */
  inherit?: boolean | undefined;
  /**
   * The name of a signal that replaces the cancellation of a child task, so that the child can compensate. A child that
   * has started gets this signal when the calling task finishes or cancels the call. Default: none, so the child is
   * cancelled.
   */
  cancelSignal?: string | undefined;
}

/** The options of `fanOut`, which starts many child tasks and waits for all of them. */
export interface FanOutOptions extends ChildOptions {
  /** The maximum number of child tasks that run concurrently. Default: no limit. */
  limit?: number | undefined;
  /**
   * Whether to return each child's outcome in the format of `Promise.allSettled`, instead of throwing if a child has
   * not succeeded. Default: false.
   */
  settled?: boolean | undefined;
}

/**
 * @internal The durable operations of one run of a handler. `Attempt` documents the operations that a handler calls.
 */
export class Workflow {
  readonly session: Session;
  readonly replay: Replay;
  readonly publisher: Publisher;
  readonly admission: Admission;
  readonly markers = new Markers(this);
  readonly leftovers = new Leftovers();
  readonly branches = new Branches();
  readonly sagas: Sagas;
  readonly cancellation: Cancellation;
  /** For each step name, the index that the step's next failed try gets in the history. */
  readonly tries = new Map<string, number>();
  /** The steps inside other steps, by the name of the outer step. The first nested step creates the map. */
  innerSteps: Map<string, InnerSteps> | undefined;
  /**
   * For each step name, the failed try with a permanent error that is not recorded yet. A saga records it before
   * compensating.
   */
  readonly permanent = new Map<string, Json>();
  /** The number of failed tries that this run has recorded. */
  failed = 0;
  /** Whether this run has started any saga. */
  hasSaga = false;
  /** Whether the handler has ended, and the attempt waits for the steps or compensations that are still running. */
  draining = false;
  /**
   * The unfinished operations inside steps. They are rejected when the run ends, so that the enclosing steps can clean
   * up.
   */
  readonly #nested = new Set<Durable<unknown>>();
  readonly #usedKeys = new Set<string>();
  readonly #compensations = new Map<string, number>();
  readonly #digests: InputDigests;
  /**
   * The child calls and fan-outs that have neither finished nor been cancelled, each with a function that lists its
   * unfinished calls.
   */
  readonly #openCalls = new Map<Durable<unknown>, () => Json[]>();
  /**
   * The child calls that have just started. No result and no I/O has arrived since, so these calls cannot have lost a
   * race yet.
   */
  readonly #newCalls = new Set<Durable<unknown>>();

  constructor(readonly attempt: WorkflowAttempt) {
    this.session = new Session(attempt);
    this.#digests = new InputDigests(this.session, this.#usedKeys);
    this.replay = new Replay(this.session, this.leftovers);
    this.replay.over = attempt.finished;
    this.sagas = new Sagas(this.session);
    this.cancellation = new Cancellation(this.session, this.replay, this.sagas);
    this.admission = new Admission(this.session, this.replay, this.sagas, this.cancellation);
    this.publisher = new Publisher(this);
  }

  step(name: string, act: Act<unknown>, policy?: StepPolicy, compensation?: CompensationCall): Durable<any> {
    const step = this.#startTracked("step", name, async (promise) => {
      const call = new Step(this, promise, name, act, policy, compensation);
      const earlier = call.takeEarlier();
      if (earlier) {
        return await earlier;
      }
      const key = this.#claimName("STEP_RUN", name);
      try {
        return await call.run();
      } catch (e) {
        this.#usedKeys.delete(key); // the handler may call the failed step again
        throw e;
      }
    });
    if (!compensation && !runningStep()) {
      this.leftovers.add(step, name);
      this.branches.noteWork(step, `step "${name}"`);
    }
    return step;
  }

  /** Returns the idempotency key of the calling step. Outside a step, returns the key of the whole task. */
  key(): string {
    const { task, submit_time, round, revision } = this.attempt.assignment;
    const [head, fraction = ""] = submit_time.replace("Z", "").split(".");
    const nanoseconds = BigInt(Date.parse(`${head}Z`)) * 1_000_000n + BigInt(fraction.padEnd(9, "0"));
    const step = runningStep();
    const key = `${task}-${nanoseconds.toString(36)}`;
    return step ? `${key}${round ? `-r${round}` : ""}/${step}` : `${key}${revision ? `-p${revision}` : ""}`;
  }

  sleep(name: string, time: Duration): Durable<any> {
    return this.#startTracked("wait", name, async (promise) => {
      this.#claimName("STEP_SLEEP", name);
      const seconds = toSeconds(time);
      const park = { kind: "STEP_SLEEP", name, patience: duration(Math.max(seconds, 0)) };
      await this.wait(promise, name, [park], this.session.checkWait(name, seconds));
    });
  }

  signal(name: string, { timeout, input }: SignalOptions<unknown>, convert: (signal: Signal<unknown>) => unknown): Durable<any> {
    return this.#startTracked("wait", name, async (promise) => {
      const { step, decoded } = await this.#receive(promise, name, timeout, input, false);
      return convert(toSignal(step, decoded));
    });
  }

  request(name: string, { timeout, input }: SignalOptions<unknown>): Durable<any> {
    return this.#operation(async (promise): Promise<IncomingRequest<unknown, unknown>> => {
      const { publisher } = this;
      for (let left = timeout; ; ) {
        const { step, decoded, waited } = await this.#receive(promise, name, left, input, true);
        this.session.requests.receive(step);
        if ("value" in decoded) {
          return {
            ...toSignal(step, decoded),
            validate: (check) => this.#operation(() => publisher.validate(step, () => check(decoded.value))),
            answer: (value) => this.#operation(() => publisher.answer(step, value)),
            reject: (reason) => this.#operation(() => publisher.reject(step, reason)),
          };
        }
        let cancelled = false;
        promise.cancel = () => void (cancelled = true);
        await publisher.reject(step, `the request cannot be decoded: ${decoded.problem}`);
        if (cancelled) {
          return never();
        }
        left = left === undefined ? undefined : toSeconds(left) - waited;
      }
    }, name);
  }

  /**
   * Waits for the next signal with this name. In the result, `waited` is how many seconds of the timeout the wait has
   * used.
   */
  async #receive(
    promise: Durable<any>,
    name: string,
    timeout: Duration | undefined,
    input: StandardSchema<any, unknown> | undefined,
    isRequest: boolean,
  ): Promise<{ step: Json; decoded: Decoded; waited: number }> {
    this.#checkOperation(SIGNAL, name);
    const { session, replay } = this;
    const decoded = new Map<Json, Decoded | undefined>();
    const seconds = timeout === undefined ? undefined : toSeconds(timeout);
    const decodeOnce = (step: Json): Decoded | undefined => (decoded.has(step) || this.#decode(step, input, decoded, isRequest), decoded.get(step));
    if (promise.block?.closed && !session.history.compensates) {
      return never();
    }
    const made = session.history.seen;
    const { current } = session.requests;
    if (!this.admission.isOpen && !replay.signals.isRecorded(name)) {
      let cancelled = false;
      promise.cancel = () => void (cancelled = true);
      await this.admission.admit(`a wait for signal "${name}"`, promise);
      if (cancelled || promise.block?.closed) {
        return never();
      }
    }
    replay.preparing(session.checkWait(name, seconds ?? 0)).catch((e) => (promise.cancel(), promise.fail(e)));
    const [step, skipped] = await new Promise<[Json, Json[]]>((resolve) => {
      const deliver = (...delivered: [Json, Json[]]): void => resolve(delivered);
      replay.signals.add({ name, timeout: seconds, promise, made, takesUndecodable: isRequest, decode: decodeOnce, deliver });
    });
    session.requests.current = current;
    session.history.see(step);
    for (const { request_id = "", error = "", result } of [...skipped, step]) {
      session.consume(name + request_id + error, decodedSize(result));
    }
    if (step.error) {
      throw new NotInTime(`signal "${name}" did not come in time`);
    }
    return { step, decoded: decoded.get(step)!, waited: replay.signals.timeWaited({ name, made }, step) };
  }

  publish(name: string, value: unknown): Durable<any> {
    return this.#sideOperation(async () => {
      this.#checkOperation("STEP_RUN", name);
      await this.publisher.publish(name, value);
    });
  }

  mayFinish(name: string): Durable<any> {
    return this.#sideOperation(async () => {
      this.#checkOperation(SIGNAL, name);
      return this.replay.signals.mayFinish(name);
    });
  }

  /**
   * Adds to the task's completion how many signals the handler has received, and warns of signals that would be
   * dropped.
   */
  reportSignals(): void {
    const { attempt, session } = this;
    const { signals, dropped } = this.replay.signals.summary(attempt.assignment);
    if (dropped.length > 0) {
      session.warn(`the handler has returned without receiving the signals ${JSON.stringify(dropped)}`);
    }
    attempt.signals = signals;
  }

  /**
   * Returns an error if the handler returns or restarts, and has forgotten to await an unfinished child task.
   *
   * A child task does not count as forgotten if the code that started it may have lost a race since. If the handler
   * returns, such a child task causes only a warning.
   */
  checkOpenCalls(ending: "returned" | "restarted"): Permanent | undefined {
    const open = [...this.#openCalls].filter(([promise]) => !promise.lost);
    if (open.length === 0) {
      return undefined;
    }
    const { suspender, signals } = this.replay;
    const describe = (calls: typeof open): string | undefined => describeOpenCalls(ending, calls.flatMap(([, unfinished]) => unfinished()));
    const hasBranch = this.sagas.hasOpen || this.leftovers.isAwaited || suspender.awaited(signals.match()) !== undefined;
    const waitsOnlyForCalls = !this.leftovers.isAwaited && suspender.awaited(signals.match(), this.#openCalls) === undefined;
    const hasFloatingCall = waitsOnlyForCalls && !this.sagas.hasOpen && this.branches.isAnyForgotten;
    const forgotten = describe(open.filter(([promise]) => hasFloatingCall || this.#newCalls.has(promise) || !(hasBranch || promise.awaited)));
    if (forgotten) {
      return new Permanent(forgotten);
    }
    const left = ending === "returned" && describe(open);
    if (left) {
      this.session.warn(left);
    }
    return undefined;
  }

  /**
   * Returns an error if the handler returns or restarts, and has forgotten to await steps that it has just started. An
   * example is a step in an async callback of `forEach`.
   */
  checkFloatingSteps(ending: "returned" | "restarted"): Permanent | undefined {
    const [first] = this.branches.forgottenWork();
    if (first === undefined || this.replay.over || this.session.history.cancelledAt !== undefined) {
      return undefined;
    }
    const problem = `the handler has ${ending} without awaiting the async function that runs ${first}, so its work would be left half done`;
    return new Permanent(`${problem}: await the function, and replace forEach with a for loop or with Promise.all and map`);
  }

  /**
   * Decodes and validates a signal's payload, and stores the value or the problem in `into`. A schema that throws, or a
   * missing decryption key, fails the attempt.
   */
  #decode(step: Json, schema: StandardSchema<any, unknown> | undefined, into: Map<Json, Decoded | undefined>, isRequest: boolean): void {
    const skip = (problem: string): void => {
      into.set(step, { problem });
      const subject = `${isRequest && step.request_id ? "rejected request" : "skipped signal"} "${step.name}" number ${(step.index ?? 0) + 1}`;
      // The topic includes the time, because signal numbers begin again after a restart.
      if (isNewWarning(this.attempt.assignment, `${subject} ${step.time}`)) {
        this.attempt.write(`${subject}, which cannot be decoded: ${problem}\n`);
      }
    };
    const judge = (checked: Checked<unknown>): void => {
      if (checked.issues) {
        skip(step.content_type === SEALED ? WITHHELD : listIssues(checked.issues));
      } else {
        into.set(step, { value: checked.value });
      }
    };
    let value: unknown;
    try {
      const given = { data: step.result, type: step.content_type };
      value = decodeContent((given.type === SEALED && this.attempt.keys?.open("signal", { kind: step.name }, given)) || given);
    } catch (e) {
      if (e instanceof CannotDecrypt && e.reason === "unknown_key") {
        into.set(step, undefined);
        void this.replay.preparing(Promise.resolve().then(() => this.session.fail(e))); // another worker may have the key
      } else {
        skip((e as Error).message);
      }
      return;
    }
    into.set(step, undefined);
    const validate = async (): Promise<unknown> => {
      const checked = schema ? schema["~standard"].validate(value) : { value };
      return judge(isPending(checked) ? await checked : checked);
    };
    void this.replay.preparing(validate().catch((e) => this.session.fail(e)));
  }

  callTask(name: string, call: Call<unknown>, { inherit = true, cancelSignal }: ChildOptions): Durable<any> {
    return this.#startTracked("child task", name, async (promise) => {
      const [done] = await this.#call(promise, name, [[name, call]], { no_inherit: !inherit || undefined, cancel_signal: cancelSignal });
      return this.#childResult(done!, call);
    });
  }

  fanOut(name: string, given: Iterable<Call<unknown>>, { limit = 0, inherit = true, cancelSignal, settled }: FanOutOptions): Durable<any> {
    return this.#startTracked("child task", name, async (promise) => {
      const calls = [...given];
      if (!(limit >= 0) || (limit !== Infinity && !Number.isInteger(limit))) {
        throw new Permanent(`the limit of fan-out "${name}" is ${limit}, want a whole number`);
      }
      const options = { group: name, limit: Math.min(limit, calls.length), no_inherit: !inherit || undefined, cancel_signal: cancelSignal };
      const steps = await this.#call(promise, name, calls.map((call, i) => [fanOutName(name, i), call]), options);
      const result = (done: Json, i: number): unknown => this.#childResult(done, calls[i]!);
      return settled ? Promise.allSettled(steps.map(async (done, i) => result(done, i))) : steps.map(result);
    });
  }

  async #call(promise: Durable<any>, name: string, calls: [string, Call<unknown>][], options: Json): Promise<Json[]> {
    const { session, replay } = this;
    const { sealer } = this.attempt;
    const digests = calls.map(([each, call]) => {
      this.#checkOperation("STEP_CALL", each);
      return call.digest(call.keys ?? sealer?.keys, sealer?.key);
    });
    if (options.group === undefined) {
      this.#digests.matchSibling(name, digests[0]!);
    } else {
      this.#digests.matchFanOut(name, digests);
    }
    const parks = calls.map(([given, call], i): Json => {
      const each = this.#digests.recordedName(given);
      const key = this.#claimName("STEP_CALL", each);
      const input_digest = digests[i]!;
      this.#digests.check(each, input_digest, call);
      return { kind: "STEP_CALL", name: each, ...(session.history.has(key) ? {} : { call: this.attempt.callSpec(call), input_digest, ...options }) };
    });
    if (this.#newCalls.size === 0) {
      queueMicrotask(() => nextTick(() => this.#newCalls.clear()));
    }
    this.#newCalls.add(promise);
    this.#openCalls.set(promise, () => parks.filter((park) => !session.history.positions.has(keyOf(park))));
    let steps: Json[];
    try {
      steps = await this.wait(promise, name, parks);
    } finally {
      this.#openCalls.delete(promise);
    }
    for (const done of steps) {
      if (done.omitted) {
        await replay.preparing(fetchOmitted(session, done));
      }
      if (done.result_blob && !done.error && !(await replay.preparing(fetchBlobs(session, done.task, done))).result) {
        done.error = "its result is not available: the task is deleted";
      }
      session.history.loadedBytes += done.result_blob ? decodedSize(done.result) : 0;
    }
    return steps;
  }

  /**
   * Returns the result of a finished child task. Throws `TaskDead`, `TaskCancelled` or `TaskFailed` if there is no
   * result.
   */
  #childResult(done: Json, call: Call<unknown>): unknown {
    if (!done.error) {
      return read(this.attempt.openCall(done, call));
    }
    const [, state, error] = /^(DEAD|CANCELLED)(?:: )?(.*)$/s.exec(done.error) ?? [];
    const child = { id: done.task, state: state ?? "SUCCEEDED", error: state ? error : done.error };
    throw new (state === "DEAD" ? TaskDead : state === "CANCELLED" ? TaskCancelled : TaskFailed)(child);
  }

  /**
   * Starts the sleeps, backoffs or child calls in `parks`, and returns their steps when all of them have finished. If
   * `checked` is set, nothing starts until that promise has resolved.
   */
  async wait(promise: Durable<any>, name: string, parks: Json[], checked?: Promise<void>): Promise<Json[]> {
    const { session, replay } = this;
    const { history } = session;
    const { positions, steps } = history;
    const missing = (): Json[] => parks.filter((park) => !positions.has(keyOf(park)));
    const fresh = parks.filter((park) => !history.has(keyOf(park)));
    let cancelled = false;
    parks.forEach((park) => history.asked.add(keyOf(park)));
    const giveUp = (letsFinish: boolean): void => {
      if (!cancelled) {
        missing().forEach((park) => history.cancel(park, letsFinish));
      }
      cancelled = true;
      this.#openCalls.delete(promise);
      this.branches.forget(promise);
      replay.suspender.cancel(promise);
    };
    promise.cancel = () => giveUp(false);
    promise.abandon = () => {
      if (missing().length > 0) {
        giveUp(session.knows(COMPENSATIONS) && !promise.beaten);
      }
    };
    checked?.catch(() => undefined); // `checked` is awaited below, and must not be an unhandled rejection until then
    if (fresh[0]?.call) {
      await this.checkType("STEP_CALL", fresh.map((park) => park.name));
      if (replay.owesRejection) {
        await replay.rejectionsRepeated();
      }
    }
    if (fresh.length > 0 && !this.admission.isOpen && isHandlerWait(fresh[0]!)) {
      await this.admission.admit(`${fresh[0]!.call ? "child task" : "the wait"} "${name}"`, promise);
    }
    if (promise.block && history.compensates && missing().length > 0) {
      await replay.caughtUp(); // the replay first has to find out whether this saga has failed
    }
    if (promise.block?.closed) {
      promise.abandon();
    }
    await replay.preparing(Promise.resolve(checked).then(() => session.reserve(name, cancelled ? 0 : fresh.length)));
    if (missing().length > 0) {
      await (cancelled ? never() : replay.suspender.block(promise, name, parks));
    }
    const at = parks.map((park) => positions.get(keyOf(park))!);
    if (at.length > 0) {
      await replay.turn(at.reduce((a, b) => Math.max(a, b)));
      at.toSorted((a, b) => a - b).forEach((position) => session.history.see(steps[position]!));
    }
    if (cancelled) {
      return never();
    }
    for (const park of parks) {
      if (park.kind !== "STEP_BACKOFF" && !isMarker(park.name)) {
        session.consume(park.name);
      }
    }
    return at.map((position) => steps[position]!);
  }

  /**
   * Fails the task if a new step has the name of a recorded child call, or a new child call has the name of a recorded
   * step. The work would otherwise be done twice.
   */
  async checkType(kind: "STEP_RUN" | "STEP_CALL", names: string[]): Promise<void> {
    const { session, replay } = this;
    const [other, was, is] = kind === "STEP_RUN" ? ["STEP_CALL", "child task", "step"] : ["STEP_RUN", "step", "child task"];
    for (const name of names) {
      const key = keyOf({ kind: other, name });
      const unasked = (): boolean => session.history.has(key) && !session.history.asked.has(key);
      if (unasked() && this.attempt.running) {
        // A correct handler may use one name for both a step and a child call. Wait a while for another branch to ask for
        // the recorded one, before concluding that the code has changed.
        await replay.until(({ quiet }) => !unasked() || (quiet && replay.idle) || replay.stalled(TIMES.stall / 2));
        if (unasked()) {
          const advice = "restore the old code for this task, or use another name to do it again";
          session.fail(new Permanent(`"${name}" is recorded as a ${was}, but the handler now uses it for a ${is}: ${advice}`));
          await never();
        }
      }
    }
  }

  /**
   * Suspends the task briefly. The masters then receive the handler's cancellations, and the handler receives its
   * finished waits.
   */
  catchUp(promise: Durable<any>, name: string, note: string): Promise<unknown> {
    return this.wait(promise, name, [{ kind: "STEP_SLEEP", name: this.markers.fresh("STEP_SLEEP", name, note), patience: duration(0) }]);
  }

  /** Whether the handler has cancelled a child task, and the masters have not been told yet. */
  get cancelling(): boolean {
    return this.session.history.cancels.some(({ kind }) => kind === "STEP_CALL");
  }

  /** Whether the attempt has been running steps for so long that some of its waits may have finished unnoticed. */
  get stale(): boolean {
    return this.session.history.recorded > 0 && now() - this.session.updated > STALE_SECONDS;
  }

  /**
   * Suspends the task briefly, so that the masters receive the handler's cancellations. It is for callers outside a
   * step.
   */
  applyCancels(name: string): Promise<unknown> {
    return this.#operation((promise) => this.catchUp(promise, name, "after cancelling"));
  }

  /**
   * Resolves when the steps that were still running when the handler failed are recorded. A retry would otherwise
   * repeat them.
   */
  async drain(): Promise<void> {
    if (!this.replay.over) {
      this.draining = true;
      await this.replay.until(({ quiet }) => quiet);
      await this.session.announceSaga()?.catch(() => undefined); // the task may be cancelled before its next attempt
      this.draining = false;
    }
  }

  /**
   * Resolves when the sagas that are compensating have finished. The handler's other branches start no steps meanwhile.
   */
  async finishSagas(): Promise<void> {
    this.draining = true;
    await this.sagas.finished();
    this.draining = false;
  }

  /**
   * Makes the sagas that the handler has left open compensate, and waits for them. Throws `Stopped` if the attempt is
   * stopped first.
   */
  async closeSagas(): Promise<void> {
    this.draining = true;
    await this.sagas.closeAll();
    this.draining = false;
    if (this.sagas.hasOpen) {
      throw new Stopped(this.attempt.stopping!);
    }
  }

  /**
   * Resolves when the replay has again rejected the requests that earlier runs have rejected. The handler has already
   * returned, but branches that it has not awaited may still reject requests.
   */
  finishRejections(): Promise<unknown> {
    return unobserved(() => this.replay.rejectionsRepeated());
  }

  /** Waits until the step at `position` is next in the recorded order, and returns that step. */
  async deliver(position: number, source?: ResultSource): Promise<Json> {
    const { history } = this.session;
    await this.replay.turn(position, source === "late");
    history.see(history.steps[position]!, source);
    return history.steps[position]!;
  }

  restart(input: unknown): Promise<unknown> {
    return this.#operation(async () => {
      const { attempt, session, replay } = this;
      this.#checkOperation("STEP_RESTART", "restart");
      if (session.history.cancelledAt !== undefined) {
        this.cancellation.reach();
        return never();
      }
      const cutOff = session.requests.findInProgress();
      const { payload, contentType } = attempt.callSpec(new Call(attempt.kind, input, { queue: attempt.queue }));
      this.sagas.closing = true;
      const forgotten = this.checkOpenCalls("restarted") ?? (cutOff ? undefined : this.checkFloatingSteps("restarted"));
      if (forgotten) {
        session.fail(forgotten);
        return never();
      }
      if (this.sagas.compensating) {
        await this.finishSagas();
      }
      if (replay.suspender.suspended) {
        await replay.until(() => true);
      }
      await checkRestart(session, replay, cutOff);
      // The restart's input does not reflect the signals that other branches receive from now on.
      const received = replay.signals.received();
      await this.closeSagas().catch((e: unknown) => session.fail(e));
      const { finalFailure } = this.sagas;
      if (finalFailure) {
        session.fail(finalFailure.error);
      }
      attempt.running?.suspend("restart", { restart: { payload, content_type: contentType, received } });
      return never();
    });
  }

  async *inputs(task?: Definition<unknown>): AsyncGenerator<Input<any, any>, void, void> {
    const keys = task?.handling.keys ?? this.attempt.sealer?.keys;
    let token = "";
    do {
      const { records, next } = await unobserved(() => this.replay.running(() => listInputs(this.session, token)));
      for (const one of records.filter(({ kind = "", unavailable }) => !task || unavailable || kind === task.kind)) {
        // The blobs go into a copy, so that the page does not keep them in memory.
        const download = (): Promise<Json> => fetchBlobs(this.session, one.id, { ...one });
        yield new Input(one.payload_blob || one.result_blob ? await unobserved(() => this.replay.running(download)) : one, keys);
      }
      token = next;
    } while (token);
  }

  saga(body: (onFailure: OnFailure) => unknown): Durable<any> {
    const step = enclosingStep();
    if (step) {
      const error = sagaInStepError(step.name, step.call !== undefined);
      this.session.fail(error);
      return this.#operation(() => Promise.reject(error));
    }
    const saga = this.#operation((promise) => new Saga(this, promise).run(body));
    this.branches.noteWork(saga, "a saga");
    return saga;
  }

  /**
   * Ends the run, and rejects the steps that are left unsettled. The method is called when the SDK fails the run or
   * drops the handler, and after the middleware has finished.
   */
  close(): void {
    this.replay.close();
    this.#nested.forEach((promise) => promise.fail(new Stopped("lost")));
    this.#nested.clear();
    this.leftovers.close();
  }

  /** Claims the name of a compensation, and returns how many steps and compensations now have that name. */
  claimCompensation(name: string): number {
    const uses = (this.#compensations.get(name) ?? Number(this.#usedKeys.has(keyOf({ kind: "STEP_RUN", name })))) + 1;
    this.#compensations.set(name, uses);
    return uses;
  }

  /**
   * Starts a step or a wait with `#operation`, and adds two kinds of tracking outside steps. The operation is linked to
   * the request that the calling code is handling. A step or a child call is also watched for losing a race.
   */
  #startTracked(kind: "step" | "child task" | "wait", name: string, run: (promise: Durable<unknown>) => Promise<unknown>): Durable<any> {
    if (runningStep()) {
      return this.#operation(run);
    }
    return this.#operation(async (promise) => {
      const end = this.session.requests.begin(promise, kind !== "wait");
      let isUnfinished = true;
      if (kind !== "wait") {
        this.admission.watchRaces(promise, () => isUnfinished, () => `${kind} "${name}"`);
      }
      try {
        return await run(promise);
      } finally {
        isUnfinished = false;
        end();
      }
    }, name);
  }

  /**
   * Starts an operation that does not count as work of the handler, such as publishing a value. Such an operation does
   * not affect which sagas compensate.
   */
  #sideOperation(run: () => Promise<unknown>): Durable<any> {
    return this.#operation(run, undefined, false);
  }

  /**
   * Runs `run` as an operation, and returns the promise that the handler gets. If the operation is a step or a wait of
   * the handler, `name` is its name.
   */
  #operation(run: (promise: Durable<unknown>) => Promise<unknown>, name?: string, isWork = true): Durable<any> {
    const { running } = this.attempt;
    const { history } = this.session;
    const promise = runningStep() || !running ? Durable.make() : this.branches.begin();
    promise.block = runningBlock();
    promise.block?.outwards.forEach((block) => block.waits.push(promise));
    if (runningStep()) {
      this.#nested.add(promise);
    }
    this.replay.suspender.noteActivity();
    if (this.replay.over) {
      this.close();
      return promise;
    }
    // A branch that is still waiting when the run has settled does not continue.
    const continues = (): boolean => this.#nested.delete(promise) || !(running?.settled || this.replay.over);
    const settle = (act: () => void): void => {
      if (continues()) {
        this.leftovers.delete(promise);
        this.#newCalls.clear();
        this.branches.noteOutcome(promise);
        if (history.isPastCancellation) {
          promise.block?.outwards.forEach((block) => (block.outlastsCancellation = true));
        }
        noteDurableTurn();
        act();
      }
    };
    if (isWork || !(this.admission.isEnding || promise.block?.closed)) {
      // Without the condition, a loop that only publishes would keep the sagas from compensating.
      this.replay.progress();
    }
    if (isWork && this.hasSaga) {
      this.sagas.noteOperation(promise.block, name);
    }
    void unobserved(() =>
      run(promise).then(
        (value) => settle(() => promise.resolve(value)),
        (error) => settle(() => promise.fail(error)),
      ),
    );
    return promise;
  }

  /** Throws `Permanent` if an operation's name is invalid, or if the operation is not allowed in the calling code. */
  #checkOperation(kind: string, name: string): void {
    const size = Buffer.byteLength(name);
    if (size < 1 || size > MAX_NAME) {
      throw new Permanent(`${NAME_SUBJECT} has 1 to ${MAX_NAME} bytes, got ${size}`);
    }
    if (/[^ -~\u0080-\uffff]/.test(name)) {
      throw new Permanent(`${NAME_SUBJECT} has no control characters, got ${JSON.stringify(name)}`);
    }
    if (/\p{Surrogate}/u.test(name)) {
      throw new Permanent(`${NAME_SUBJECT} has no lone surrogates, got ${JSON.stringify(name)}`);
    }
    if (runningStep() === VALIDATOR) {
      throw new Permanent(`"${name}" is inside ${VALIDATOR}, which a replay skips: put steps and waits before validate`);
    }
    if (kind !== "STEP_RUN" && runningStep()) {
      throw new Permanent(`"${name}" waits inside of step "${runningStep()}": wait between steps`);
    }
  }

  /**
   * Claims the name of a step or a wait, and returns its history key. Throws `Permanent` if the name is already used,
   * because the second step would get the first step's result.
   */
  #claimName(kind: string, name: string): string {
    this.#checkOperation(kind, name);
    const key = keyOf({ kind, name });
    if (this.#usedKeys.has(key)) {
      throw new Permanent(`step "${name}" is used twice in one attempt`);
    }
    this.#usedKeys.add(key);
    return key;
  }
}

/**
 * Reports whether the handler has asked for a wait. The SDK also creates waits of its own, to record its decisions and
 * to stand in for the steps that a replay test skips.
 */
function isHandlerWait({ kind, name }: Json): boolean {
  return kind !== "STEP_RUN" && !isMarker(name);
}

function describeOpenCalls(ending: string, calls: Json[]): string | undefined {
  if (calls.length === 0) {
    return undefined;
  }
  const names = JSON.stringify(calls.slice(0, MAX_NAMED_CALLS).map(({ name }) => name));
  const more = calls.length > MAX_NAMED_CALLS ? ` and ${calls.length - MAX_NAMED_CALLS} more` : "";
  const remedy = "await them, call their cancel(), or submit a task inside a step so that it outlives its parent";
  return `the handler has ${ending} without awaiting the child tasks ${names}${more}, which are cancelled or never start: ${remedy}`;
}

function toSignal({ sender = "", time }: Json, decoded: Decoded): Signal<unknown> {
  return { value: "value" in decoded ? decoded.value : undefined, sender, time: new Date(time) };
}
