/** The durable operations of one run of a handler, behind the methods of Attempt. */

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
import { runningBlock, runningStep } from "./context.js";
import { fanOutName, InputDigests } from "./digests.js";
import { isMarker, keyOf, MAX_NAME, SIGNAL } from "./history.js";
import { fetchBlobs, fetchOmitted, Input, listInputs } from "./inputs.js";
import { Leftovers } from "./leftovers.js";
import { Markers } from "./markers.js";
import { noteDurableTurn, unobserved } from "./promises.js";
import type { Owner } from "./protocols.js";
import { Publisher, VALIDATOR } from "./published.js";
import { Replay } from "./replay.js";
import { checkRestart } from "./restarts.js";
import { type OnFailure, Saga } from "./saga.js";
import { Session } from "./session.js";
import type { Decoded } from "./signals.js";
import { type Act, read, Step, type StepPolicy } from "./step-runner.js";
import { isNewWarning } from "./task-warnings.js";
import { TIMES } from "./times.js";
import { Sagas } from "./unfinished-sagas.js";
import { Durable, never } from "./wait.js";

/** In seconds. Each look at the waits costs a suspension, so quick steps share one. */
const STALE = 1;
/** How many calls a warning names. */
const MAX_NAMED = 5;
/** The subject of the errors about an invalid name. */
const ANY_NAME = "the name of a step, signal or published value";

/** How to wait for a signal. */
export interface SignalOptions<Value> {
  /** After this time the wait throws NotInTime. Default: none. */
  timeout?: Duration | undefined;
  /** A schema for the signal's payload. A signal that does not fit is skipped. */
  input?: StandardSchema<any, Value> | undefined;
}

/** A signal that a handler has received. */
export interface Signal<Value> {
  value: Value;
  /** The verified name of the sender's token; empty if it had none. */
  sender: string;
  /** When the cluster accepted it. */
  time: Date;
}

/** A signal whose sender may wait for an answer. Only the first answer or rejection counts. */
export interface IncomingRequest<Value, Answer> extends Signal<Value> {
  /**
   * Resolves to whether to carry out the request. `check` returns a reason for rejecting it, or undefined.
   *
   * The verdict is recorded. A replay gets it without calling `check`, so new code can change the rules while workflows
   * are running. `check` must have no side effects, steps or waits, and its error fails the attempt. Call `validate` once,
   * before you answer. An accepted request costs one step, and can still be rejected.
   */
  validate(this: void, check: (value: Value) => string | void | Promise<string | void>): Promise<boolean>;
  /** Makes the caller's `ask` return a value. It resolves when that is recorded. */
  answer(this: void, value: Answer): Promise<void>;
  /** Makes the caller's `ask` throw RequestRejected. The reason is not encrypted. */
  reject(this: void, reason: string): Promise<void>;
}

/** How to call child tasks. */
export interface ChildOptions {
  /** Whether they take the caller's priority, labels and trace. Default: true. */
  inherit?: boolean | undefined;
  /**
   * When the caller finishes or cancels the call, a child that has started gets a signal of this name instead of being
   * cancelled, so that it can compensate.
   */
  cancelSignal?: string | undefined;
}

/** How to fan out. */
export interface FanOutOptions extends ChildOptions {
  /** How many of the child tasks run at once. Default: all. */
  limit?: number | undefined;
  /** Return what Promise.allSettled does, instead of throwing for a child that did not succeed. */
  settled?: boolean | undefined;
}

/** @internal */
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
  /** By step: the index of its next failure. */
  readonly tries = new Map<string, number>();
  /** By step: a permanent error that is not recorded. */
  readonly permanent = new Map<string, Json>();
  /** How many failed tries it has recorded. */
  failed = 0;
  /** Whether a saga has begun. */
  hasSaga = false;
  /** Whether the handler has ended, and the attempt waits for the steps or compensations that still run. */
  draining = false;
  /** The unfinished operations inside steps. They fail when the run ends, so that those steps can clean up. */
  readonly #nested = new Set<Durable<unknown>>();
  readonly #used = new Set<string>();
  readonly #compensations = new Map<string, number>();
  readonly #digests: InputDigests;
  /** The calls and fan-outs that have neither ended nor been cancelled. Each function returns the unfinished calls. */
  readonly #openCalls = new Map<Durable<unknown>, () => Json[]>();
  /** The calls that no result and no I/O has followed. They cannot have lost a race yet. */
  readonly #newCalls = new Set<Durable<unknown>>();

  constructor(readonly attempt: Owner) {
    this.session = new Session(attempt);
    this.#digests = new InputDigests(this.session, this.#used);
    this.replay = new Replay(this.session, this.leftovers);
    this.replay.over = attempt.finished;
    this.sagas = new Sagas(this.session);
    this.cancellation = new Cancellation(this.session, this.replay, this.sagas);
    this.admission = new Admission(this.session, this.replay, this.sagas, this.cancellation);
    this.publisher = new Publisher(this);
  }

  step(name: string, act: Act<unknown>, policy?: StepPolicy, compensation = false): Durable<any> {
    const step = this.#work("step", name, async (promise) => {
      const key = this.#take("STEP_RUN", name);
      try {
        return await new Step(this, promise, name, act, policy, compensation).run();
      } catch (e) {
        this.#used.delete(key); // the handler may try it again
        throw e;
      }
    });
    if (!compensation && !runningStep()) {
      this.leftovers.add(step, name);
      this.branches.noteWork(step, `step "${name}"`);
    }
    return step;
  }

  /** Returns the idempotency key of the step in which it is called, or that of the whole task. */
  key(): string {
    const { task, submit_time, round, revision } = this.attempt.assignment;
    const [head, fraction = ""] = submit_time.replace("Z", "").split(".");
    const nanoseconds = BigInt(Date.parse(`${head}Z`)) * 1_000_000n + BigInt(fraction.padEnd(9, "0"));
    const step = runningStep();
    const key = `${task}-${nanoseconds.toString(36)}`;
    return step ? `${key}${round ? `-r${round}` : ""}/${step}` : `${key}${revision ? `-p${revision}` : ""}`;
  }

  sleep(name: string, time: Duration): Durable<any> {
    return this.#work("wait", name, async (promise) => {
      this.#take("STEP_SLEEP", name);
      const seconds = toSeconds(time);
      const park = { kind: "STEP_SLEEP", name, patience: duration(Math.max(seconds, 0)) };
      await this.wait(promise, name, [park], this.session.checkWait(name, seconds));
    });
  }

  signal(name: string, { timeout, input }: SignalOptions<unknown>, convert: (signal: Signal<unknown>) => unknown): Durable<any> {
    return this.#work("wait", name, async (promise) => {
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

  /** Waits for the next signal. `waited` is the seconds of the timeout that it has used. */
  async #receive(
    promise: Durable<any>,
    name: string,
    timeout: Duration | undefined,
    input: StandardSchema<any, unknown> | undefined,
    isRequest: boolean,
  ): Promise<{ step: Json; decoded: Decoded; waited: number }> {
    this.#check(SIGNAL, name);
    const { session, replay } = this;
    const decoded = new Map<Json, Decoded | undefined>();
    const seconds = timeout === undefined ? undefined : toSeconds(timeout);
    const decodeOnce = (step: Json): Decoded | undefined => (decoded.has(step) || this.#decode(step, input, decoded, isRequest), decoded.get(step));
    if (promise.block?.closed && !session.history.compensates) {
      return never();
    }
    const made = session.history.seen;
    const { serving } = session.requests;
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
    session.requests.serving = serving;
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
      this.#check("STEP_RUN", name);
      await this.publisher.publish(name, value);
    });
  }

  mayFinish(name: string): Durable<any> {
    return this.#sideOperation(async () => {
      this.#check(SIGNAL, name);
      return this.replay.signals.mayFinish(name);
    });
  }

  /** Has the completion say how far the handler has read its signals, and warns of the rest. */
  reportSignals(): void {
    const { attempt, session } = this;
    const { signals, dropped } = this.replay.signals.summary(attempt.assignment);
    if (dropped.length > 0) {
      session.warn(`the handler has returned without receiving the signals ${JSON.stringify(dropped)}`);
    }
    attempt.signals = signals;
  }

  /**
   * Returns the error for a handler that returns or restarts without ever having awaited an unfinished child task. It only
   * warns of an older call if its branch may have lost a race.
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

  /** Returns the error for a handler that returns or restarts right after it has started steps in a branch that nothing awaits. */
  checkFloatingSteps(ending: "returned" | "restarted"): Permanent | undefined {
    const [first] = this.branches.forgottenWork();
    if (first === undefined || this.replay.over || this.session.history.cancelledAt !== undefined) {
      return undefined;
    }
    const problem = `the handler has ${ending} without awaiting the async function that runs ${first}, so its work would be left half done`;
    return new Permanent(`${problem}: await the function, and replace forEach with a for loop or with Promise.all and map`);
  }

  /** Puts a signal's value, or its problem, into a map. A schema that throws, or a key that is missing, fails the attempt. */
  #decode(step: Json, schema: StandardSchema<any, unknown> | undefined, into: Map<Json, Decoded | undefined>, isRequest: boolean): void {
    const skip = (problem: string): void => {
      into.set(step, { problem });
      const subject = `${isRequest && step.request_id ? "rejected request" : "skipped signal"} "${step.name}" number ${(step.index ?? 0) + 1}`;
      // A restart uses the numbers again.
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
    return this.#work("child task", name, async (promise) => {
      const [done] = await this.#call(promise, name, [[name, call]], { no_inherit: !inherit || undefined, cancel_signal: cancelSignal });
      return this.#called(done!, call);
    });
  }

  fanOut(name: string, given: Iterable<Call<unknown>>, { limit = 0, inherit = true, cancelSignal, settled }: FanOutOptions): Durable<any> {
    return this.#work("child task", name, async (promise) => {
      const calls = [...given];
      if (!(limit >= 0) || (limit !== Infinity && !Number.isInteger(limit))) {
        throw new Permanent(`the limit of fan-out "${name}" is ${limit}, want a whole number`);
      }
      const options = { group: name, limit: Math.min(limit, calls.length), no_inherit: !inherit || undefined, cancel_signal: cancelSignal };
      const steps = await this.#call(promise, name, calls.map((call, i) => [fanOutName(name, i), call]), options);
      const result = (done: Json, i: number): unknown => this.#called(done, calls[i]!);
      return settled ? Promise.allSettled(steps.map(async (done, i) => result(done, i))) : steps.map(result);
    });
  }

  async #call(promise: Durable<any>, name: string, calls: [string, Call<unknown>][], options: Json): Promise<Json[]> {
    const { session, replay } = this;
    const { sealer } = this.attempt;
    const digests = calls.map(([each, call]) => {
      this.#check("STEP_CALL", each);
      return call.digest(call.keys ?? sealer?.keys, sealer?.key);
    });
    if (options.group === undefined) {
      this.#digests.matchSibling(name, digests[0]!);
    } else {
      this.#digests.matchFanOut(name, digests);
    }
    const parks = calls.map(([given, call], i): Json => {
      const each = this.#digests.recordedName(given);
      const key = this.#take("STEP_CALL", each);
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

  /** Returns the result of a child task, or throws why it has none. */
  #called(done: Json, call: Call<unknown>): unknown {
    if (!done.error) {
      return read(this.attempt.openCall(done, call));
    }
    const [, state, error] = /^(DEAD|CANCELLED)(?:: )?(.*)$/s.exec(done.error) ?? [];
    const child = { id: done.task, state: state ?? "SUCCEEDED", error: state ? error : done.error };
    throw new (state === "DEAD" ? TaskDead : state === "CANCELLED" ? TaskCancelled : TaskFailed)(child);
  }

  /** Starts sleeps, backoffs or calls once `checked` has passed, and returns their steps when all of them have ended. */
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
    checked?.catch(() => undefined); // it is awaited below
    if (fresh[0]?.call) {
      await this.checkType("STEP_CALL", fresh.map((park) => park.name));
      if (replay.owes) {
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
      at.forEach((position) => session.history.see(steps[position]!));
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

  /** Fails the task before new steps or calls repeat what the history has under their names as the other type. */
  async checkType(kind: "STEP_RUN" | "STEP_CALL", names: string[]): Promise<void> {
    const { session, replay } = this;
    const [other, was, is] = kind === "STEP_RUN" ? ["STEP_CALL", "child task", "step"] : ["STEP_RUN", "step", "child task"];
    for (const name of names) {
      const key = keyOf({ kind: other, name });
      const unasked = (): boolean => session.history.has(key) && !session.history.asked.has(key);
      if (unasked() && this.attempt.running) {
        // The handler may use the name for both.
        await replay.until(({ quiet }) => !unasked() || (quiet && replay.idle) || replay.stalled(TIMES.stall / 2));
        if (unasked()) {
          const advice = "restore the old code for this task, or use another name to do it again";
          session.fail(new Permanent(`"${name}" is recorded as a ${was}, but the handler now uses it for a ${is}: ${advice}`));
          await never();
        }
      }
    }
  }

  /** Suspends the task for a moment: the masters get its cancels, and it gets the waits that have ended. */
  catchUp(promise: Durable<any>, name: string, note: string): Promise<unknown> {
    return this.wait(promise, name, [{ kind: "STEP_SLEEP", name: this.markers.fresh("STEP_SLEEP", name, note), patience: duration(0) }]);
  }

  /** Whether the masters have yet to learn that a child task is cancelled. */
  get cancelling(): boolean {
    return this.session.history.cancels.some(({ kind }) => kind === "STEP_CALL");
  }

  /** Whether the attempt has run steps for so long that its waits may have ended unnoticed. */
  get stale(): boolean {
    return this.session.history.recorded > 0 && now() - this.session.updated > STALE;
  }

  /** Catches up, outside a step. */
  applyCancels(name: string): Promise<unknown> {
    return this.#operation((promise) => this.catchUp(promise, name, "after cancelling"));
  }

  /** Resolves when the steps that run beside the handler's error are recorded. Otherwise a retry would repeat them. */
  async drain(): Promise<void> {
    if (!this.replay.over) {
      this.draining = true;
      await this.replay.until(({ quiet }) => quiet);
      await this.session.announceSaga()?.catch(() => undefined); // the task may be cancelled before its next attempt
      this.draining = false;
    }
  }

  /** Resolves when the compensations that the handler has left behind have run. Other branches start no step. */
  async finishSagas(): Promise<void> {
    this.draining = true;
    await this.sagas.finished();
    this.draining = false;
  }

  /** Resolves when the sagas that a handler leaves open have compensated. It rejects if the attempt is stopped before that. */
  async closeSagas(): Promise<void> {
    this.draining = true;
    await this.sagas.closeAll();
    this.draining = false;
    if (this.sagas.hasOpen) {
      throw new Stopped(this.attempt.stopping!);
    }
  }

  /** Resolves when a handler that has returned has repeated its rejections, in branches that it has not awaited. */
  finishRejections(): Promise<unknown> {
    return unobserved(() => this.replay.rejectionsRepeated());
  }

  /** Returns the step at a position when it is the handler's turn to see it. */
  async deliver(position: number): Promise<Json> {
    const { history } = this.session;
    await this.replay.turn(position);
    history.see(history.steps[position]!);
    return history.steps[position]!;
  }

  restart(input: unknown): Promise<unknown> {
    return this.#operation(async () => {
      const { attempt, session, replay } = this;
      this.#check("STEP_RESTART", "restart");
      if (session.history.cancelledAt !== undefined) {
        this.cancellation.reach();
        return never();
      }
      const cutOff = session.requests.cutOff();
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
      const received = replay.signals.received(); // the input lacks the signals that other branches get from now on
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
        const download = (): Promise<Json> => fetchBlobs(this.session, one.id, { ...one }); // the page must not keep it in memory
        yield new Input(one.payload_blob || one.result_blob ? await unobserved(() => this.replay.running(download)) : one, keys);
      }
      token = next;
    } while (token);
  }

  saga(body: (onFailure: OnFailure) => unknown): Durable<any> {
    const saga = this.#operation((promise) => new Saga(this, promise).run(body));
    this.branches.noteWork(saga, "a saga");
    return saga;
  }

  /** Ends the run, after its middleware. */
  close(): void {
    this.replay.close();
    this.#nested.forEach((promise) => promise.fail(new Stopped("lost")));
    this.#nested.clear();
    this.leftovers.close();
  }

  /** Claims the name of a compensation, and returns how many steps and compensations now have it. */
  claimCompensation(name: string): number {
    const uses = (this.#compensations.get(name) ?? Number(this.#used.has(keyOf({ kind: "STEP_RUN", name })))) + 1;
    this.#compensations.set(name, uses);
    return uses;
  }

  /** Is `#operation` for a step or a wait that is part of the work for a request in hand, if there is one. */
  #work(kind: "step" | "child task" | "wait", name: string, run: (promise: Durable<unknown>) => Promise<unknown>): Durable<any> {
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

  /** Is `#operation` for a call that is no work of the handler, and so has no bearing on which sagas compensate. */
  #sideOperation(run: () => Promise<unknown>): Durable<any> {
    return this.#operation(run, undefined, false);
  }

  /** `name` is that of a step or a wait of the handler. */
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
    // The branches that a handler leaves behind do not continue.
    const continues = (): boolean => this.#nested.delete(promise) || !(running?.settled || this.replay.over);
    const settle = (act: () => void): void => {
      if (continues()) {
        this.leftovers.delete(promise);
        this.#newCalls.clear();
        this.branches.noteOutcome(promise);
        if (history.given > (history.cancelledAt ?? Infinity)) {
          promise.block?.outwards.forEach((block) => (block.outlastsCancellation = true));
        }
        noteDurableTurn();
        act();
      }
    };
    if (isWork || !(this.admission.isEnding || promise.block?.closed)) {
      this.replay.progress(); // otherwise, a loop that only publishes would keep the sagas from compensating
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

  /** Rejects a step or a wait that cannot be made here. */
  #check(kind: string, name: string): void {
    const size = Buffer.byteLength(name);
    if (size < 1 || size > MAX_NAME) {
      throw new Permanent(`${ANY_NAME} has 1 to ${MAX_NAME} bytes, got ${size}`);
    }
    if (/[^ -~\u0080-\uffff]/.test(name)) {
      throw new Permanent(`${ANY_NAME} has no control characters, got ${JSON.stringify(name)}`);
    }
    if (/\p{Surrogate}/u.test(name)) {
      throw new Permanent(`${ANY_NAME} has no lone surrogates, got ${JSON.stringify(name)}`);
    }
    if (runningStep() === VALIDATOR) {
      throw new Permanent(`"${name}" is inside ${VALIDATOR}, which a replay skips: put steps and waits before validate`);
    }
    if (kind !== "STEP_RUN" && runningStep()) {
      throw new Permanent(`"${name}" waits inside of step "${runningStep()}": wait between steps`);
    }
  }

  /** Claims a name. If it were used twice, the second step would get the first one's result. */
  #take(kind: string, name: string): string {
    this.#check(kind, name);
    const key = keyOf({ kind, name });
    if (this.#used.has(key)) {
      throw new Permanent(`step "${name}" is used twice in one attempt`);
    }
    this.#used.add(key);
    return key;
  }
}

/** Reports whether the handler has asked for a wait. The SDK's own are its markers, and the steps that a replay test skips. */
function isHandlerWait({ kind, name }: Json): boolean {
  return kind !== "STEP_RUN" && !isMarker(name);
}

function describeOpenCalls(ending: string, calls: Json[]): string | undefined {
  if (calls.length === 0) {
    return undefined;
  }
  const names = JSON.stringify(calls.slice(0, MAX_NAMED).map(({ name }) => name));
  const more = calls.length > MAX_NAMED ? ` and ${calls.length - MAX_NAMED} more` : "";
  const remedy = "await them, call their cancel(), or submit a task inside a step so that it outlives its parent";
  return `the handler has ${ending} without awaiting the child tasks ${names}${more}, which are cancelled or never start: ${remedy}`;
}

function toSignal({ sender = "", time }: Json, decoded: Decoded): Signal<unknown> {
  return { value: "value" in decoded ? decoded.value : undefined, sender, time: new Date(time) };
}
