/** One execution of a task, as its handler sees it. */

import { hintAtMethods } from "../core/bullmq.js";
import { Stopped, type StopReason } from "../core/errors.js";
import { now } from "../core/pause.js";
import { applyRetryRules, type RetryRules } from "../core/retry-rules.js";
import type { Json, Sent } from "../core/values.js";
import type { Content, Keys } from "../sealed/keys.js";
import { type Call, type Duration, seconds, type TypedDefinition } from "../tasks/call.js";
import { FailedSteps, type Try } from "../workflow/failed-steps.js";
import { isSagaWait } from "../workflow/history.js";
import type { Input } from "../workflow/inputs.js";
import { waitOptions } from "../workflow/options.js";
import type { LateRequest, Run, SuspendAnswer, SuspendRequest } from "../workflow/protocols.js";
import type { OnFailure } from "../workflow/saga.js";
import { openStep, Sealer } from "../workflow/sealer.js";
import type { Act, StepPolicy } from "../workflow/step-policy.js";
import type { Wait } from "../workflow/wait.js";
import { type ChildOptions, type FanOutOptions, type IncomingRequest, type Signal, type SignalOptions, Workflow } from "../workflow/workflow.js";
import { Deferral } from "./deferral.js";
import { Live } from "./live.js";
import type { OutputBuffer } from "./output-buffer.js";
import { toBytes, toCounts, toFraction, toMessage } from "./reporting.js";

const OVERDUE = 10; // seconds

/** @internal Takes what a handler tells while it runs. */
export interface Teller {
  progress(state: Json, message: string): void;
  write(data: Uint8Array, stderr: boolean, skipped?: number): void;
}

/** @internal A handler that its worker keeps alive during a wait: see KeptHandler. */
export interface Suspended extends Teller {
  wake(): Promise<void>;
  drop(): void;
}

/** @internal All that an attempt needs from its worker, which may be in another thread or process. */
export interface Host {
  readonly cluster: string;
  /** The cluster's feature level, as far as the worker has made use of it. */
  readonly level?: number;
  /** The worker's slots. Unset in isolates and in test modes, where no other handler runs beside this one. */
  readonly slots?: number;
  /** Has a step recorded. Returns a StepOutcome, or why the masters refuse it. Also takes the requests of requests.ts. */
  record(step: Json): Promise<string>;
  /** See Suspensions.suspend. Without it, the requests "suspend", "wake" and "watch" go to `record`. */
  suspend?(attempt: Attempt, request: SuspendRequest): SuspendAnswer | Promise<SuspendAnswer>;
  late(request: LateRequest): void;
  /** Reports whether a handler needs an IoWatch from its start. */
  watchesIo(attempt: Attempt): boolean;
  /** Makes `watchesIo` true for the replays of a kind. */
  watchKind?(kind: string): void;
  log(text: string): void;
  stepFailed(attempt: Attempt, step: string, error: unknown): void;
  /** Set in a replay test, which is told of each new step instead of running it. */
  skipsStep?(name: string): void;
  /** Takes the place of Attempt.runningSteps. */
  noteStep?(name: string, running: boolean): void;
  /** These take the place of Attempt.deferral. */
  admitStep?(inSaga: boolean): Promise<void>;
  endSagaStep?(): void;
  /** Takes the place of Attempt.taskWaits. */
  countTaskWaits?(change: number): void;
  /** Default: the attempt keeps progress and output until they are sent. */
  readonly teller?: Teller;
  /** Returns a buffer that is sent to the masters. Without this and a teller, output is dropped. */
  openOutput?(attempt: Attempt): OutputBuffer;
}

/**
 * One execution of a task. Its parts may be taken out of it, as in `({ signal, progress }) => …`. If a workflow's handler
 * is kept alive during a wait, this object becomes the next attempt, with a new `fence`, `number` and `deadline`.
 */
export class Attempt {
  /** The id of the task. */
  readonly task: number;
  /**
   * `exactFence` as a number. It is rounded above 2^53, which the fences of a cluster that an earlier version
   * has restored exceed.
   */
  readonly fence!: number;
  /** Higher than that of every earlier attempt: pass it to systems that must not take a step twice. */
  readonly exactFence!: bigint;
  readonly kind: string;
  readonly queue!: string;
  /** Counts the attempts of the task, from 1. Suspensions and releases raise it too: see `failures`. */
  readonly number!: number;
  /** As the API's JSON has it. */
  readonly assignment!: Json;
  /** When the handler has to end, on the clock of `now`. The uploads of large values extend it. */
  readonly deadline!: number;
  /** @internal While it is not 0, the clock moves the deadline along. */
  timerPauses = 0;
  /** @internal When to log that the handler goes on though it had to end. */
  overdue = Infinity;
  /** @internal When the handler was told to end. */
  stoppedAt = Infinity;
  /** @internal For how long the stopped handler has run no code and reported nothing. The watchdog counts it up. */
  idleSeconds = 0;
  /** @internal How many calls of collectors the handler waits for after its timeout. It is not idle meanwhile. */
  awaitedCalls = 0;
  /** @internal Set when the handler first reports progress. */
  live: Live | undefined;
  /** @internal Set when the handler first writes. */
  output: OutputBuffer | undefined;
  /** @internal The steps whose functions run, and since when. The oldest is first. */
  runningSteps: Map<string, number> | undefined;
  /** @internal The oldest of those when the attempt timed out. */
  timedOutIn: Try | undefined;
  /** @internal Set when a step first starts while a saga is open. */
  deferral: Deferral | undefined;
  /** @internal How many of the handler's calls of a client wait for other tasks. */
  taskWaits = 0;
  /** @internal Called when the handler has to end. They cost less than `signal`. */
  stopListeners: Set<() => void> | undefined;
  /** @internal Set when a step first fails without a record. */
  failedSteps: FailedSteps | undefined;
  /** @internal Those of its task's definition. */
  keys: Keys | undefined;
  /** @internal The rules of its task's definition. Set when the handler starts. */
  retryRules: RetryRules | undefined;
  /** @internal Set if the payload was encrypted. */
  sealer: Sealer | undefined;
  /** @internal The fields of the report that suspends or restarts the task, once the attempt has ended for that. */
  park: Json | undefined;
  /** @internal Set when a compensating run has undone everything. Its report is then a completion, although the task does not succeed. */
  compensated = false;
  /** @internal The `signals` of its completion. */
  signals: Json[] | undefined;
  /** @internal Set while the handler runs. */
  running: Run | undefined;
  /** @internal Set from a suspension that keeps the handler alive until the handler is resumed. */
  kept: Suspended | undefined;
  /** @internal The thread or process of an isolated handler. */
  isolate: { readonly usable: boolean } | undefined;
  /** @internal Whether the handler and its middleware have ended. */
  finished = false;
  /** @internal When the handler was started or resumed. */
  began = 0;
  /** @internal Set when the handler first takes a workflow operation. */
  workflow: Workflow | undefined;
  /** @internal Its task was given back while the handler kept its slot. */
  abandoned = false;
  /** @internal That of the keeper when the worker asked for it. Unset once it has begun. */
  epoch: number | undefined;
  /** @internal */
  readonly host: Host;
  #watchesStop = false; // the handler has its signal, or has read a reason to stop
  #failures = 0;
  #stopping: StopReason | undefined;
  #controller: AbortController | undefined;

  /** @internal */
  constructor(assignment: Json, host: Host) {
    this.host = host;
    this.task = Number(assignment.task);
    this.kind = assignment.kind ?? "";
    this.follow(assignment);
  }

  /** @internal Becomes the attempt of an assignment. */
  follow(assignment: Json): void {
    const fields = this as { -readonly [Name in keyof Attempt]: Attempt[Name] };
    this.began = now();
    this.#failures = assignment.failures ?? 0;
    fields.assignment = assignment;
    fields.fence = Number(assignment.fence);
    fields.exactFence = BigInt(assignment.fence ?? 0);
    fields.queue = assignment.queue ?? "";
    fields.number = assignment.attempt ?? 1;
    fields.deadline = assignment.timeout ? this.began + seconds(assignment.timeout) : Infinity;
  }

  /** @internal Moves the deadline. */
  extend(by: number): void {
    (this as { deadline: number }).deadline += by;
  }

  /** How many attempts have failed since the last recorded step or new wait. */
  get failures(): number {
    return this.#failures;
  }

  /** How many attempts may fail. */
  get maxAttempts(): number {
    return this.assignment.max_attempts ?? 0;
  }

  /** Whether the task would be DEAD if the handler failed now. */
  get isLast(): boolean {
    return this.maxAttempts > 0 && this.#failures + 1 >= this.maxAttempts;
  }

  /** The `requestId` that the task was submitted with, which is its name. "" if it has none. Needs feature level 8. */
  get requestId(): string {
    return this.assignment.request_id ?? "";
  }

  /** The task's labels. */
  get labels(): Readonly<Record<string, string>> {
    return this.assignment.labels ?? {};
  }

  /**
   * Fires when the handler has to end. Its reason is a Stopped. A handler that has taken it may return early, so a result
   * after it has fired does not complete the task.
   */
  get signal(): AbortSignal {
    this.#watchesStop = true;
    return this.stopSignal;
  }

  /** @internal Is `signal` for the worker. */
  get stopSignal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = new AbortController();
      if (this.#stopping) {
        this.#controller.abort(new Stopped(this.#stopping));
      }
    }
    return this.#controller.signal;
  }

  /** The cluster of the task, within which `task` and `fence` are unique; "": there is one for all. */
  get cluster(): string {
    return this.host.cluster;
  }

  /** The worker's GPUs that the handler may use, numbered from 0, if the task needs "gpu". */
  get gpus(): readonly number[] {
    return this.assignment.gpus ?? [];
  }

  /** Why the handler has to end, if it has to. Once the handler has read a reason, its result does not complete the task. */
  get stopping(): StopReason | undefined {
    this.#watchesStop ||= this.#stopping !== undefined;
    return this.#stopping;
  }

  /** @internal Is `stopping` for the worker. */
  get stopReason(): StopReason | undefined {
    return this.#stopping;
  }

  /** @internal Throws Stopped if the handler may have cut its work short, or its task was given back. */
  checkUninterrupted(): void {
    if (this.#stopping && (this.#watchesStop || this.abandoned)) {
      throw new Stopped(this.#stopping);
    }
  }

  /** Reports how far the handler is, from 0 to 1, and in words. It never throws. */
  get progress(): (fraction: number, message?: string) => void {
    return (fraction, message) => this.#reportProgress(toFraction(fraction), message);
  }

  /** Reports how far the handler is: so many of so many. It never throws. */
  get progressOf(): (done: number, total: number, message?: string) => void {
    return (done, total, message) => this.#reportProgress(toCounts(done, total), message);
  }

  #reportProgress(state: Json | undefined, message: unknown): void {
    this.idleSeconds = 0;
    if (state) {
      this.teller.progress(state, toMessage(message));
    }
  }

  /** Adds to the attempt's standard output, which `taskraft task logs` shows. It never waits. */
  get write(): (text: string | Uint8Array) => void {
    return (text) => this.#write(text, false);
  }

  /** Adds to the attempt's standard error. It never waits. */
  get writeError(): (text: string | Uint8Array) => void {
    return (text) => this.#write(text, true);
  }

  #write(text: string | Uint8Array, stderr: boolean): void {
    this.idleSeconds = 0;
    this.teller.write(toBytes(text), stderr);
  }

  /**
   * In a task with `completeOutput`, waits while the masters are too far behind, unless the handler has to end. The
   * output of a handler that does not wait is buffered in a temporary file.
   */
  get drainOutput(): () => Promise<void> {
    return async () => (this.#stopping ? undefined : this.output?.drain());
  }

  /**
   * Runs a durable step: calls a function and records its result, which later attempts get instead. If the worker
   * crashes before that, the function runs again, so pass `stepKey()` to external services.
   *
   * Without a retry policy, no error is recorded except a plain Permanent. After any other error, the handler can throw,
   * return or call the step again. If it starts another step, a wait or a reply, the attempt fails.
   */
  get step(): {
    <Result>(name: string, act: () => Result | Promise<Result>): Promise<Sent<Result>>;
    <Result>(name: string, act: Act<Result>, policy: StepPolicy): Promise<Sent<Result>>;
  } {
    return (name: string, act: Act<unknown>, policy?: StepPolicy) => {
      this.running?.expectStep();
      return this.flow.step(name, act, policy);
    };
  }

  /**
   * Returns an idempotency key for the running step, which is the same in every attempt. Only `restart` and a retry
   * from a step give new keys. Outside a step, it is the key of the whole task, which changes only when a retry
   * changes the payload.
   */
  get stepKey(): () => string {
    return () => this.flow.key();
  }

  /** Waits, for up to 100 years, without occupying a slot. In a Promise.race it is a durable timeout. */
  get sleep(): (name: string, time: Duration) => Wait<void> {
    const flow = this.#watchedFlow;
    return (name, time) => flow.sleep(name, time);
  }

  /**
   * Waits for the next signal of a name without occupying a slot, and returns its payload. Send signals with `signal`,
   * `taskraft task signal` or POST /v1/tasks/{id}:signal, even before the handler waits.
   */
  get waitSignal(): <Value = any>(name: string, options?: SignalOptions<Value>) => Wait<Value> {
    const flow = this.#watchedFlow;
    return (name, options) => flow.signal(name, waitOptions("waitSignal", options), ({ value }) => value);
  }

  /** Waits as `waitSignal` does, and returns the payload together with its sender and time. */
  get nextSignal(): <Value = any>(name: string, options?: SignalOptions<Value>) => Wait<Signal<Value>> {
    const flow = this.#watchedFlow;
    return (name, options) => flow.signal(name, waitOptions("nextSignal", options), (signal) => signal);
  }

  /**
   * Waits as `nextSignal` does, and returns a request that you can answer or reject. Send requests with `ask`. One that
   * does not fit the schema is rejected and skipped.
   */
  get nextRequest(): <Value = any, Answer = unknown>(name: string, options?: SignalOptions<Value>) => Wait<IncomingRequest<Value, Answer>> {
    const flow = this.#watchedFlow;
    return (name, options) => flow.request(name, waitOptions("nextRequest", options));
  }

  /**
   * Publishes a value, which replaces the one before it with this name, and resolves when it is recorded. Callers read it
   * with `value`, without a worker, also after the task has finished. A replay skips earlier calls, but a failed
   * attempt repeats those after its last step.
   * You can publish inside a step.
   */
  get publish(): (name: string, value: unknown) => Promise<void> {
    return (name, value) => this.flow.publish(name, value);
  }

  /**
   * Reports whether the handler has received all signals of a name. If so, the task succeeds only while that holds: when
   * another signal arrives first, the handler runs again, and gets false. Call it just before returning.
   */
  get mayFinish(): (name: string) => Promise<boolean> {
    const flow = this.#watchedFlow;
    return (name) => flow.mayFinish(name);
  }

  /**
   * Submits a child task, as in `callTask("label", label.call(item))`, and waits for its result without occupying a
   * slot. It is submitted once, and cancelled if this task finishes first. Throws TaskDead or TaskCancelled.
   */
  get callTask(): <Result>(name: string, call: Call<Result>, options?: ChildOptions) => Wait<Result> {
    const flow = this.#watchedFlow;
    return (name, call, options) => flow.callTask(name, call, waitOptions("callTask", options));
  }

  /**
   * Runs child tasks, at most `limit` at once, and returns their results in order when all have finished. Throws
   * TaskDead or TaskCancelled for the first that did not succeed. The calls are named name/0, name/1 and so on.
   * A replay may pass them in another order: each input gets its own result.
   */
  get fanOut(): {
    <Result>(name: string, calls: Iterable<Call<Result>>, options: FanOutOptions & { settled: true }): Wait<PromiseSettledResult<Result>[]>;
    <Result>(name: string, calls: Iterable<Call<Result>>, options?: FanOutOptions & { settled?: false }): Wait<Result[]>;
  } {
    const flow = this.#watchedFlow;
    return (name: string, calls: Iterable<Call<unknown>>, options?: FanOutOptions) => flow.fanOut(name, calls, waitOptions("fanOut", options));
  }

  /**
   * Yields the tasks that came before this one, in the order of their ids: its dependencies, the task whose callback it
   * is, or the tasks of the batch whose callback it is. With a task, it yields only those of that kind, with types.
   */
  get inputs(): <Payload = unknown, Result = unknown>(task?: TypedDefinition<Payload, Result>) => AsyncGenerator<Input<Sent<Payload>, Sent<Result>>, void, void> {
    return (task) => this.flow.inputs(task);
  }

  /**
   * Runs a function. If it fails permanently, the compensations that it has added run in reverse order, and the saga
   * throws Permanent. Final errors are Permanent, StepFailed, TaskDead, TaskCancelled and NotInTime. If a compensation
   * fails, the attempt fails, and the next one continues with that compensation.
   *
   * Before the first compensation, the function's running steps end, and its waits and child tasks are cancelled. From
   * then on it starts no other step or wait, even after a manual retry.
   *
   * A saga also compensates if it loses a race, if you call its `cancel`, and if it is still open when the handler returns
   * or restarts. From feature level 8, it does so when its task is cancelled or passes its deadline. A saga cannot
   * start inside a step or a compensation.
   */
  get saga(): <Result>(body: (onFailure: OnFailure) => Result | Promise<Result>) => Wait<Result> {
    const flow = this.#watchedFlow;
    return (body) => flow.saga(body);
  }

  /**
   * Runs the handler again with a new input and an empty history (continue-as-new). The task keeps its id, its unique
   * key and the signals that it has not received. Its unfinished child tasks are cancelled. Await or return it. The task
   * becomes DEAD instead if another branch is in the middle of carrying out a request that it has received.
   */
  get restart(): (input?: unknown) => Promise<never> {
    const flow = this.#watchedFlow;
    return (input) => flow.restart(input) as Promise<never>;
  }

  /**
   * Reports whether the handler has used half of a limit of its history, and should call `restart`: from 10,000 steps,
   * signals and waits, 1 MiB of names, errors and signal payloads, or 32 MiB of step results. While the handler has a
   * request that it has not replied to, it stays false up to five eighths of a limit.
   *
   * It counts only what the handler has got so far, so a replay gets the same result at the same point. With concurrent
   * branches, that holds directly after a step or a wait.
   */
  get shouldRestart(): () => boolean {
    return () => this.flow.session.shouldRestart();
  }

  get #watchedFlow(): Workflow {
    this.running?.expectWaits();
    return this.flow;
  }

  /** @internal */
  get flow(): Workflow {
    return (this.workflow ??= new Workflow(this));
  }

  /** @internal Returns the payload. With keys it decrypts the payload and the recorded steps. */
  open(keys: Keys | undefined): Content {
    const { assignment } = this;
    this.keys = keys;
    const given = { data: assignment.payload, type: assignment.content_type };
    const payload: Content = keys ? keys.open("payload", assignment, given) : given;
    if (keys && payload.key !== undefined) {
      const sealer = (this.sealer = new Sealer(keys, assignment, payload.key));
      assignment.steps &&= assignment.steps.map((step: Json) => sealer.openOwn(step));
    }
    return payload;
  }

  /** @internal Returns a child task as the API's JSON has it. That of an encrypted task is encrypted too. */
  callSpec(call: Call<unknown>): Json {
    return call.specWith(call.keys ?? this.sealer?.keys, this.sealer?.key);
  }

  /** @internal Returns the step that a child task has left, with its result decrypted. */
  openCall(done: Json, { keys = this.sealer?.keys, kind, options }: Call<unknown>): Json {
    return keys && !done.error ? openStep(keys, { kind, queue: options.queue }, done) : done;
  }

  /** @internal Sends a step or another request of the workflow, as Host.record does. */
  request(request: Json): Promise<string> {
    const { host, assignment } = this;
    const { ask } = request;
    if (host.suspend && (ask === "suspend" || ask === "wake" || ask === "watch")) {
      return this.#askWorker(request);
    }
    const reset = (answer: string): string => {
      if ((ask === "waits" ? JSON.parse(answer).outcome : answer) === "STEP_RECORDED") {
        this.#failures = 0;
      }
      return answer;
    };
    const answered = host.record({ task: assignment.task, fence: assignment.fence, ...request });
    const isProgress = !request.publish && !request.answers && !request.start?.every(isSagaWait);
    return this.#failures > 0 && isProgress ? answered.then(reset) : answered;
  }

  async #askWorker(request: Json): Promise<string> {
    if (request.ask === "suspend") {
      return JSON.stringify(await this.host.suspend!(this, request as SuspendRequest));
    }
    if (request.ask === "watch") {
      this.host.watchKind?.(this.kind);
    } else {
      await this.kept?.wake();
    }
    return "{}";
  }

  /** @internal Notes that the function of a step is called, or has ended. */
  noteStep(name: string, running: boolean): void {
    if (this.host.noteStep) {
      this.host.noteStep(name, running);
    } else if (running) {
      this.runningSteps ??= new Map();
      this.runningSteps.set(name, now());
    } else {
      this.runningSteps?.delete(name);
    }
  }

  /**
   * @internal Is called before a step starts while a saga is open. If a cancellation is waiting, it resolves only when the
   * handler has been told to stop. With `inSaga`, the caller must call `endSagaStep` later.
   */
  admitStep(inSaga: boolean): Promise<void> | undefined {
    if (this.host.admitStep) {
      return this.host.admitStep(inSaga);
    }
    const deferral = (this.deferral ??= new Deferral());
    const count = (): void => void (deferral.steps += Number(inSaga));
    if (deferral.until !== undefined && !this.#stopping) {
      return deferral.hold().then(count);
    }
    count();
    return undefined;
  }

  /** @internal Notes that an admitted step of a saga is recorded, or has failed. */
  endSagaStep(): void {
    if (this.host.endSagaStep) {
      this.host.endSagaStep();
    } else if (--this.deferral!.steps === 0) {
      this.stopDeferring();
    }
  }

  /** @internal Delivers a cancellation that is waiting. */
  stopDeferring(): void {
    if (this.deferral?.until !== undefined) {
      this.#stopNow("cancelled");
    }
  }

  /** @internal Notes that the handler begins to wait for another task (1), or has stopped (-1). */
  countTaskWaits(change: number): void {
    if (this.host.countTaskWaits) {
      this.host.countTaskWaits(change);
    } else {
      this.taskWaits += change;
    }
  }

  /** @internal Returns the step whose function has been running for longest. */
  oldestStep(): Try | undefined {
    const [name, began] = this.runningSteps?.entries().next().value ?? [];
    return name === undefined ? undefined : { name, began: began! };
  }

  /**
   * @internal Returns a Permanent in place of an error that the definition excludes from retries. The error of a stopped
   * handler stays as it is, because the stop may have caused it.
   */
  applyRetryRules(error: unknown): unknown {
    return this.retryRules && !this.#stopping ? applyRetryRules(this.retryRules, error) : error;
  }

  /** @internal Notes the error of a try that is not recorded. */
  noteStepError(failed: Try, outer: string | undefined, error: unknown): void {
    this.failedSteps ??= new FailedSteps();
    this.failedSteps.add(failed, outer, error);
  }

  /** @internal Reports a failed try of a step to the worker. */
  stepFailed(step: string, error: unknown): void {
    this.host.stepFailed(this, step, error);
  }

  /** @internal Ends the run after its middleware. A handler that is being kept is dropped. */
  finish(): void {
    this.finished = true;
    this.running?.leave();
    this.workflow?.close();
    this.kept?.drop();
  }

  /** @internal Tells the handler to end. The first reason stays. A cancellation waits for the running steps of sagas. */
  stop(why: StopReason): void {
    if (why !== "cancelled" || !this.deferral?.defers(seconds(this.assignment.stop_grace))) {
      this.#stopNow(this.deferral?.until === undefined || why === "lost" ? why : "cancelled");
    }
  }

  #stopNow(why: StopReason): void {
    if (!this.#stopping) {
      this.#stopping = why;
      this.timedOutIn = why === "timed_out" ? this.oldestStep() : undefined;
      this.stoppedAt = now();
      this.overdue = now() + OVERDUE;
      this.#controller?.abort(new Stopped(why));
      this.stopListeners?.forEach((listener) => listener());
      this.output?.resume();
      this.deferral?.release();
    }
  }

  /** @internal */
  get teller(): Teller {
    const { task, fence } = this.assignment;
    return this.kept ?? this.host.teller ?? {
      progress: (state, message) => (this.live ??= new Live({ task, fence })).progress(state, message),
      write: (data, stderr, skipped) => (this.output ??= this.host.openOutput?.(this))?.write(data, stderr, skipped),
    };
  }
}

hintAtMethods(Attempt, { updateProgress: "progress(fraction), from 0 to 1", log: "write(text)", moveToDelayed: "throw new Snooze(seconds)" });
