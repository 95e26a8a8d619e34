/**
 * Runs tasks in inline mode. It is a small in-memory model of the masters, whose clock jumps ahead instead of waiting.
 */

import { Refused, TaskraftError } from "../core/errors.js";
import { COMPENSATIONS } from "../core/feature.js";
import { log } from "../core/log.js";
import { now, onAbort, pause } from "../core/pause.js";
import { limitBeforeStart } from "../core/spec-checks.js";
import { runningTask } from "../core/tracking.js";
import type { Json } from "../core/values.js";
import { Attempt, type Host } from "../handler/attempt.js";
import type { AnyTask } from "../handler/execute.js";
import type { ByKey, KeyScope } from "../tasks/key-scope.js";
import { hasEnded } from "../transport/result-stream.js";
import type { InlineWorker } from "../worker/inline-host.js";
import { KeptHandler } from "../worker/kept.js";
import { parked, type Report } from "../worker/report.js";
import type { Runner } from "../worker/runner.js";
import { hasHooks } from "../workflow/promises.js";
import type { SuspendAnswer, SuspendRequest } from "../workflow/protocols.js";
import { TIMES } from "../workflow/times.js";
import { Clock, InlineTask } from "./inline-task.js";

/** How long a submit or a signal waits for a handler that is busy with I/O to reach its next step. */
const LINGER_SECONDS = 1;
/** A task becomes DEAD after this many snoozes and releases. */
const MAX_SNOOZES = 100;
/**
 * A task becomes DEAD after this many runs. Sleeps take no time, so a looping workflow would otherwise never return.
 */
const MAX_RUNS = 10_000;

/** @internal A task's definition, and the runner that executes its handler. */
interface InlineHandler {
  readonly definition: AnyTask;
  readonly runner: Runner;
}

/** @internal Stores the tasks of inline mode, and runs their handlers. */
export class InlineCluster {
  readonly #tasks: InlineTask[] = [];
  readonly #clock = new Clock();
  readonly #kept = new Map<number, KeptHandler>();
  /** The name of the signal that is sent in place of a cancellation, by the id of the child task. */
  readonly #cancelSignals = new Map<number, string | undefined>();
  readonly #workers = new Set<InlineWorker>();
  #fence = 0;

  constructor(
    readonly handlers: ReadonlyMap<string, AnyTask>,
    readonly runner: Runner,
  ) {}

  get records(): Json[] {
    return this.#tasks.map(({ record }) => record);
  }

  record(id: number): Json {
    return this.#task(id).record;
  }

  /**
   * Returns the handler for a task. A definition that was passed to `inline` takes precedence over the workers of the
   * task's queue.
   */
  handlerOf({ spec }: Json): InlineHandler | undefined {
    const definition = this.handlers.get(spec.kind);
    if (definition) {
      return { definition, runner: this.runner };
    }
    const worker = [...this.#workers].find(({ queues, tasks }) => queues.includes(spec.queue || "default") && tasks.has(spec.kind));
    return worker && { definition: worker.tasks.get(spec.kind)!, runner: worker.runner };
  }

  /** Registers a worker until `stopped` fires, and runs the tasks that had no handler so far. */
  async serve(worker: InlineWorker, stopped: AbortSignal): Promise<void> {
    const unhandled = this.#tasks.filter(({ record }) => !this.handlerOf(record));
    this.#workers.add(worker);
    onAbort(stopped, () => this.#workers.delete(worker));
    // Yield, because the application adds its listeners only after the worker's constructor has returned.
    await Promise.resolve();
    for (const task of unhandled) {
      await this.#run(task);
    }
  }

  /** Adds a task, and runs it until it has finished or waits for a signal. */
  async submit(spec: Json, follows?: number): Promise<number> {
    this.#checkNotDead(keyOf({ uniqueKey: spec.uniqueKey, start: spec }));
    const task = this.#add(spec, { follows });
    if (task.isPostponed) {
      log(`warning: task ${task.record.id} (${spec.kind}) stays waiting, because its chain of successors may be endless: await its result to continue`);
      return task.record.id;
    }
    if (runningTask()) {
      // Yield, because a long chain of successors would otherwise overflow the stack.
      await Promise.resolve();
    }
    await this.#run(task);
    return task.record.id;
  }

  /**
   * Delivers a signal unless it is a duplicate, and runs the task. If `passesOn` is true and the task succeeds without
   * receiving the signal, the signal starts a successor task.
   */
  async signal(id: number, signal: Json, passesOn = false): Promise<void> {
    const task = this.#task(id);
    if (!task.hasReceived(signal.name, signal.requestId)) {
      this.#deliver(task, signal, passesOn);
      await this.#run(task);
    }
  }

  #deliver(task: InlineTask, { name, payload, contentType, requestId }: Json, passesOn: boolean): void {
    if (task.record.compensating) {
      throw new Refused(409, { reason: "TASK_ENDED", detail: `task ${task.record.id} is cancelled, and runs only its compensations` });
    }
    task.signal(name, { result: payload, content_type: contentType, request_id: requestId, passes_on: passesOn || undefined });
  }

  exported(id: number): Json {
    return this.#task(id).exported;
  }

  /** Implements AskTask. If `id` is undefined, the request names its task by a unique key. */
  async ask(id: number | undefined, request: Json): Promise<Json> {
    const { name, requestId } = request;
    id ??= this.#tasks.findLast((task) => task.hasKey(keyOf(request)) && task.hasReceived(name, requestId))?.record.id;
    if (id === undefined) {
      id = Number((await this.signalByKey(request, true)).id);
    } else if (!hasEnded(this.record(id))) {
      await this.signal(id, request);
    }
    const { value, ...response } = this.value(id, { name, request_id: requestId });
    return { ...response, answer: value };
  }

  /** Implements GetValue, without waiting. If `id` is undefined, the query names its task by a unique key. */
  value(id: number | undefined, { name, after = 0, request_id, unique_key, queue, kind }: Json): Json {
    const key = { uniqueKey: unique_key, queue, kind };
    id ??= (this.#findKeyHolder(key) ?? this.#tasks.findLast((task) => task.hasKey(key))?.record)?.id;
    if (id === undefined) {
      throw new Refused(404, { reason: "TASK_NOT_FOUND", detail: `no task has the unique key ${unique_key}` });
    }
    const task = this.#task(id);
    const { state, spec } = task.record;
    const step = task.find(name, request_id);
    const metadata = { id: String(id), state, error: step?.error };
    if (step?.error) {
      throw new Refused(409, { reason: "REQUEST_REJECTED", detail: `task ${id} rejected the request: ${step.error}`, metadata });
    }
    if (request_id && !step && hasEnded(task.record)) {
      throw new Refused(409, { reason: "NO_ANSWER", detail: `task ${id} is ${state}, and has not answered the request`, metadata });
    }
    return { id, state, queue: spec.queue, kind: spec.kind, value: step && (request_id || step.index !== Number(after)) ? step : undefined };
  }

  /** Expires the earliest timer of a task and its child tasks. Returns false if they have no timer. */
  async passTime(id: number): Promise<boolean> {
    const [next] = this.#withDescendants(this.#task(id))
      .filter((one) => !one.busy && one.timer)
      .sort((a, b) => a.timer!.due - b.timer!.due);
    if (next) {
      await this.#run(next, true);
    }
    return next !== undefined;
  }

  /** Returns the record of the unfinished task that has a unique key. */
  find(key: ByKey): Json {
    const found = this.#findKeyHolder(key);
    if (!found) {
      throw new Refused(404, { reason: "TASK_NOT_FOUND", detail: `no unfinished task has the unique key ${key.uniqueKey}` });
    }
    return found;
  }

  /** Returns the record of the newest task with a request id. Throws Refused if several queues or kinds have the id. */
  findByRequestId(requestId: string, { queue, kind }: KeyScope): Json {
    const found = this.records.filter(({ spec }) => spec.request_id === requestId && (!queue || queue === spec.queue) && (!kind || kind === spec.kind));
    const scopes = new Set(found.map(({ spec }) => `queue ${spec.queue}, kind ${spec.kind}`));
    if (scopes.size === 0) {
      throw new Refused(404, { reason: "TASK_NOT_FOUND", detail: `no task has the request id ${requestId}` });
    }
    if (scopes.size > 1) {
      const detail = `several tasks have the request id ${requestId}, so name a queue or a kind: ${[...scopes].join("; ")}`;
      throw new Refused(409, { reason: "KEY_AMBIGUOUS", detail });
    }
    return found.at(-1)!;
  }

  /**
   * Returns the record of the task that holds a unique key. Throws Refused if tasks of several queues or kinds hold the
   * key.
   */
  #findKeyHolder(key: ByKey): Json | undefined {
    const holders = this.#tasks.filter((task) => task.hasKey(key) && holdsKey(task.record));
    const scopes = new Set(holders.map(({ keyScope }) => `queue ${keyScope.queue}, kind ${keyScope.kind}`));
    if (scopes.size > 1) {
      const detail = `several tasks hold the unique key ${key.uniqueKey}, so name a queue or a kind: ${[...scopes].join("; ")}`;
      throw new Refused(409, { reason: "KEY_AMBIGUOUS", detail });
    }
    return holders[0]?.record;
  }

  /** Throws Refused if a DEAD task holds a unique key. */
  #checkNotDead(key: ByKey): void {
    const holder = key.uniqueKey ? this.#findKeyHolder(key) : undefined;
    if (holder?.state === "DEAD") {
      const detail = `task ${holder.id} is DEAD, and keeps the unique key until it is resolved`;
      throw new Refused(409, { reason: "UNIQUE_KEY_TAKEN", detail, metadata: { holder: String(holder.id) } });
    }
  }

  /** Changes the options of a waiting task, and returns its record. */
  update(id: number, changes: Json): Json {
    const task = this.#task(id);
    const { state, parked_for } = task.record;
    const movesSuspended = parked_for !== undefined && ("delay" in changes || "runAt" in changes);
    if ((state !== "READY" && state !== "SCHEDULED") || movesSuspended) {
      const detail = movesSuspended ? `task ${id} is suspended, and cannot get a new start time` : `task ${id} is ${state}: only a waiting task can be updated`;
      throw new Refused(409, { reason: "NOT_CHANGEABLE", detail });
    }
    const limit = limitBeforeStart({ ...task.record.spec, delay: changes.delay, run_at: changes.runAt, at_latest: undefined });
    if (limit) {
      throw new Refused(409, { reason: "NEVER_RUNS", detail: `task ${id} would reach its ${limit} before it starts` });
    }
    task.update(changes);
    return task.exported;
  }

  /**
   * Signals the unfinished task that has a unique key. If no such task exists, it first submits the task
   * `signal.start`.
   */
  async signalByKey(signal: Json, isRequest = false): Promise<Json> {
    const { start } = signal;
    const key = keyOf(signal);
    this.#checkNotDead(key);
    const found = start ? this.#findKeyHolder(key) : this.find(key);
    const task = found ? this.#task(found.id) : this.#add(start, {});
    const { id, spec } = task.record;
    const passesOn = start !== undefined && !isRequest;
    if (start && (start.uniqueUntil ?? "resolved") === "resolved" && spec.unique_until !== "start") {
      spec.unique_until = "resolved";
    }
    if (found) {
      await this.signal(id, signal, passesOn);
    } else {
      this.#deliver(task, signal, passesOn);
      task.noteStartingSignals();
      await this.#run(task);
    }
    return { id, started: !found };
  }

  /**
   * Cancels a task. A task inside a saga runs its compensations first, even if it is DEAD. Returns false if the task
   * had already finished.
   */
  async cancel(id: number, reason: string): Promise<boolean> {
    const task = this.#task(id);
    const { record } = task;
    if (hasEnded(record) && !(record.state === "DEAD" && task.inSaga)) {
      return false;
    }
    if (!task.inSaga) {
      task.attempt?.stop("cancelled");
      await this.#finish(task, { state: "CANCELLED", reason });
    } else if (!record.compensating) {
      task.beginCompensation(reason);
      task.attempt?.stop("cancelled");
      this.#kept.get(id)?.drop();
      await this.#cancelAll(task.children);
      await this.#run(task);
    }
    return true;
  }

  /**
   * Makes a task DEAD, without running the compensations of the task or its child tasks. Returns false if the task had
   * already finished.
   */
  async kill(id: number, reason: string): Promise<boolean> {
    const task = this.#task(id);
    if (hasEnded(task.record)) {
      return false;
    }
    for (const descendant of this.#withDescendants(task).slice(1)) {
      descendant.inSaga = false;
    }
    task.attempt?.stop("cancelled");
    await this.#finish(task, { state: "DEAD", reason });
    return true;
  }

  /**
   * Waits until a task has finished, and returns its record. Waiting advances the clock, so the timeouts of signal
   * waits expire.
   */
  async finished(id: number): Promise<Json> {
    const task = this.#task(id);
    if (task.isPostponed) {
      task.isPostponed = false;
      await this.#run(task);
    }
    for (let more = true; more; ) {
      more = await this.passTime(id);
    }
    const unhandled = this.#withDescendants(task).find(({ record }) => !hasEnded(record) && !this.handlerOf(record));
    if (unhandled) {
      const { kind } = unhandled.record.spec;
      throw new TaskraftError(`task ${id} cannot finish, because inline mode has no handler for the kind "${kind}"`);
    }
    return task.finished;
  }

  /** Returns a task and the child tasks that it waits for, at any depth. */
  #withDescendants(task: InlineTask): InlineTask[] {
    return [task, ...task.children.flatMap((id) => this.#withDescendants(this.#task(id)))];
  }

  #task(id: number): InlineTask {
    const task = this.#tasks[id - 1];
    if (!task) {
      throw new Refused(404, { reason: "TASK_NOT_FOUND", detail: `there is no task ${id}` });
    }
    return task;
  }

  #add(spec: Json, more: Json): InlineTask {
    const task = new InlineTask(spec, { ...more, id: this.#tasks.length + 1 }, this.#clock);
    const originId: number | undefined = more.caller ?? more.follows ?? runningTask()?.task;
    const origin = originId === undefined ? undefined : this.#tasks[originId - 1];
    const lineage = origin ? origin.lineage.extend(task.record.spec) : task.lineage;
    task.lineage = lineage ?? task.lineage;
    task.isPostponed = !lineage;
    this.#tasks.push(task);
    return task;
  }

  /**
   * Runs a task and its child tasks until they finish or need a signal. If `impatient` is true, the task's earliest
   * timer expires even if the task also waits for something else.
   */
  async #run(task: InlineTask, impatient = false): Promise<void> {
    const { record } = task;
    const handler = this.handlerOf(record);
    if (task.busy || !handler) {
      return;
    }
    task.busy = true;
    while (!hasEnded(record)) {
      if (task.unstarted.length > 0) {
        await this.#run(this.#task(task.unstarted.shift()!));
      } else if (record.compensating && task.children.length > 0) {
        // The child tasks compensate first. The last child to finish runs this task again.
        break;
      } else if (task.woken) {
        await this.#attempt(task, handler);
      } else {
        const expires = task.onlySleeps || (impatient && task.timer !== undefined);
        impatient = false;
        const seconds = expires ? Math.min((task.timer!.due - this.#clock.milliseconds) / 1000, TIMES.stall) : LINGER_SECONDS;
        if (this.#kept.has(record.id) && (await this.#linger(task, seconds))) {
          continue;
        }
        if (!expires) {
          break;
        }
        task.expire();
      }
    }
    task.busy = false;
  }

  /**
   * Gives a handler that waits in memory up to `seconds` of real time for its I/O. Returns true if the task has woken
   * or finished.
   */
  async #linger(task: InlineTask, seconds: number): Promise<boolean> {
    const busy = (): unknown => this.#kept.get(task.record.id)?.attempt.running?.io?.busy;
    // Wait for a few idle turns, because a handler asks to be resumed one turn of the event loop after its I/O
    // completes.
    const end = now() + seconds;
    for (let idleTurns = 0; !task.woken && idleTurns < 3 && now() < end; idleTurns = busy() ? 0 : idleTurns + 1) {
      await pause(0.002);
    }
    return task.woken || hasEnded(task.record);
  }

  async #attempt(task: InlineTask, { definition, runner }: InlineHandler): Promise<void> {
    const kept = this.#kept.get(task.record.id);
    const assignment = { ...task.assign(++this.#fence), resumes: kept?.attempt.assignment.fence };
    const report = await new Promise<Report>((resolve) => {
      task.reported = resolve;
      if (kept) {
        task.attempt = kept.attempt;
        kept.resume(assignment);
      } else {
        task.attempt = new Attempt(assignment, this.#createHost(task));
        void runner.run(definition, task.attempt, "inline").then((last) => last && task.reported(last));
      }
    });
    task.attempt = undefined;
    if (task.record.state === "STOPPING") {
      task.record.state = "READY";
    } else if (!hasEnded(task.record)) {
      task.record.state = "READY";
      await this.#apply(task, report);
    }
  }

  #createHost(task: InlineTask): Host {
    return {
      cluster: "",
      watchesIo: () => true,
      record: async (sent) => (sent.ask ? JSON.stringify(this.#answer(task, sent)) : task.keep(sent)),
      suspend: (attempt, request) => this.#suspend(task, attempt, request),
      late: () => {
        task.secondRun = true;
        this.#wake(task);
      },
      log,
      stepFailed: () => undefined,
    };
  }

  /**
   * Suspends a task whose handler waits. Normally the handler is discarded, so that tests exercise replays. If the
   * handler may still be doing I/O, it stays in memory instead.
   */
  #suspend(task: InlineTask, attempt: Attempt, { changes, mayStay }: SuspendRequest): SuspendAnswer | Promise<SuspendAnswer> {
    const working = task.secondRun || (hasHooks() && !attempt.running?.io?.idle);
    if (!working || !mayStay || attempt.stopReason || attempt.finished) {
      return { dropped: {} };
    }
    return new Promise((resolve) => {
      const handler = new KeptHandler(attempt, {
        wake: async () => {
          this.#wake(task);
          return true;
        },
        ended: (answer) => {
          this.#kept.delete(attempt.task);
          resolve(answer);
        },
      });
      attempt.kept = handler;
      this.#kept.set(attempt.task, handler);
      task.reported(parked(attempt, { suspend: changes }));
    });
  }

  #wake(task: InlineTask): void {
    task.woken = true;
    queueMicrotask(() => void this.#run(task));
  }

  /** Answers a workflow's request, in place of worker/workflow-requests.ts. */
  #answer(task: InlineTask, { ask, start = [] }: Json): Json {
    if (ask === "waits") {
      this.#start(task, task.record.state === "STOPPING" || hasEnded(task.record) ? [] : start);
      return { outcome: "STEP_RECORDED" };
    }
    if (ask === "inputs") {
      const { follows, spec } = task.record;
      const inputs = ((follows ? [follows] : (spec.after ?? [])) as string[]).map((id) => this.record(Number(id)));
      return { inputs: inputs.map((input) => ({ ...input.spec, ...input })) };
    }
    return { level: COMPENSATIONS };
  }

  #start(task: InlineTask, parks: Json[]): void {
    const addChild = ({ call, cancel_signal }: Json): number => {
      const { id } = this.#add(call, { caller: task.record.id }).record;
      this.#cancelSignals.set(id, cancel_signal);
      return id;
    };
    // A replay recognizes child tasks that were started together by their equal times.
    const callTime = task.clock.read();
    parks.forEach((park) => task.start(park, callTime, () => addChild(park)));
  }

  async #apply(task: InlineTask, { to, body }: Report): Promise<void> {
    const { record } = task;
    const endless = (what: string): Promise<void> =>
      this.#finish(task, { state: "DEAD", error: `inline mode has stopped it after ${what}` });
    if (to === "releases" || body.error !== undefined) {
      task.unsettled.clear();
    }
    if (to === "completions" && record.compensating) {
      await this.#finish(task, { state: "CANCELLED", reason: task.cancelReason });
    } else if (to === "completions") {
      if (task.complete(body.signals)) {
        const successor = this.#addSuccessor(task);
        await this.#finish(task, { state: "SUCCEEDED", result: body.result, result_content_type: body.content_type });
        await (successor && this.#run(successor));
      }
    } else if (record.attempts >= MAX_RUNS) {
      await endless(`${MAX_RUNS} runs`);
    } else if (body.suspend) {
      const { start = [], cancel = [] } = body.suspend;
      await this.#cancelAll(task.giveUp(cancel));
      this.#start(task, start);
      task.suspend();
    } else if (body.restart) {
      await this.#cancelAll(task.giveUp(record.waits));
      task.restart(body.restart);
    } else if (to === "releases" || body.snooze) {
      task.woken = true;
      await (++task.snoozes === MAX_SNOOZES && endless(`${MAX_SNOOZES} snoozes or releases`));
    } else if (++record.failures >= task.maxAttempts || body.permanent) {
      await this.#finish(task, { state: "DEAD", error: body.error, reason: body.permanent ? "permanent" : "max_attempts" });
    } else {
      task.woken = true;
    }
  }

  /**
   * Creates a follow-up task (a successor) if a task succeeds without having received all signals from
   * signal-with-start. The successor has the task's input and options, and gets those signals.
   */
  #addSuccessor(task: InlineTask): InlineTask | undefined {
    const signals = task.signalsForSuccessor();
    if (signals.length === 0) {
      return undefined;
    }
    const successor = this.#add({ ...task.record.spec, request_id: undefined, after: undefined }, { follows: task.record.id });
    for (const signal of signals) {
      const { name, result, content_type, request_id } = signal;
      successor.signal(name, { result, content_type, request_id, passes_on: true });
      signal.task = successor.record.id;
    }
    successor.noteStartingSignals();
    task.record.successor = successor.record.id;
    return successor;
  }

  async #cancelAll(children: number[]): Promise<void> {
    for (const id of children) {
      const name = this.#cancelSignals.get(id);
      await (name && this.record(id).attempts > 0 && !this.record(id).compensating ? this.signal(id, { name }) : this.cancel(id, "parent"));
    }
  }

  async #finish(task: InlineTask, outcome: Json): Promise<void> {
    const record = Object.assign(task.record, outcome, { parked_for: undefined, compensating: undefined, finish_time: this.#clock.read() });
    const { state, id, spec } = record;
    this.#kept.get(id)?.drop();
    await this.#cancelAll(task.giveUp(record.waits));
    const ofState = state === "SUCCEEDED" ? spec.on_success : state === "DEAD" ? spec.on_dead : [];
    const callbacks = [...(task.hasSubmittedCallbacks ? [] : (ofState ?? [])), ...(spec.follow_up ?? [])];
    task.hasSubmittedCallbacks = true;
    for (const callback of callbacks) {
      await this.submit(callback, id);
    }
    task.finish(record);
    if (record.caller) {
      this.#task(record.caller).childFinished(record);
      await this.#run(this.#task(record.caller));
    }
  }
}

function holdsKey(record: Json): boolean {
  const untilResolved = /resolved$/i.test(record.spec.unique_until ?? ""); // also matches UNIQUE_UNTIL_RESOLVED
  return !hasEnded(record) || (record.state === "DEAD" && untilResolved);
}

/**
 * Returns the unique key of a request. If the request can start a task, the key's scope is that task's queue and kind.
 */
function keyOf({ uniqueKey, start, queue, kind }: Json): ByKey {
  return start ? { uniqueKey, queue: start.queue || "default", kind: start.kind } : { uniqueKey, queue, kind };
}
