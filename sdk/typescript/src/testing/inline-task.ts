/** Models one task in inline mode, with its steps and its open waits. */

import { parseSeconds, seconds } from "../core/durations.js";
import { FIELDS } from "../core/records.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import type { ByKey, KeyScope } from "../tasks/key-scope.js";
import type { Report } from "../worker/report.js";
import { isSagaWait, isSignal, SAGA_WAIT, SIGNAL } from "../workflow/history.js";
import { ANSWERED, REJECTED } from "../workflow/replay-errors.js";
import { Lineage } from "./lineage.js";

/** The masters' default for a task's `maxAttempts`. */
const MAX_ATTEMPTS = 3;

/**
 * @internal A simulated clock. It advances by a millisecond with each reading, and jumps ahead when a timer is expired.
 */
export class Clock {
  milliseconds = Date.now();

  read(): string {
    return new Date(++this.milliseconds).toISOString();
  }
}

/** @internal The state that the masters would store for one task. */
export class InlineTask {
  /** The task's record, in the form of the API's JSON. */
  readonly record: Json;
  /**
   * The queue and the kind that the task's unique key belongs to. They do not change if the task moves to another
   * queue.
   */
  readonly keyScope: KeyScope;
  finished: Promise<Json>;
  finish!: (record: Json) => void;
  attempt: Attempt | undefined;
  /** Receives the report of the running attempt. */
  reported = (_report: Report): void => undefined;
  /** True while the cluster is running this task or its child tasks. */
  busy = false;
  /** True if the task's handler has to run again. */
  woken = true;
  /**
   * True once a handler of this task has turned out to be still working after it was discarded at a wait. From then on,
   * the task's handlers stay in memory during waits, so that their I/O can finish.
   */
  secondRun = false;
  snoozes = 0;
  lineage: Lineage;
  /**
   * True if the task exceeds the length limit for a chain of tasks that each submit the next task. Its submit then does
   * not run the task, because the chain may be endless. The task runs when its result is awaited.
   */
  isPostponed = false;
  /** True while the task has an open saga, and therefore has to compensate when it is cancelled. */
  inSaga = false;
  /** The reason of a cancellation inside a saga. The task finishes with this reason after its compensations. */
  cancelReason: string | undefined;
  /** True once the task's `onSuccess` or `onDead` callbacks are submitted. A DEAD saga that is cancelled finishes a second time. */
  hasSubmittedCallbacks = false;
  /** The ids of the child tasks that have not run yet. */
  readonly unstarted: number[] = [];
  /** The steps that no attempt has seen yet. In the history, they follow the steps of the running attempt. */
  #arrived: Json[] = [];
  #input: Json;
  #round = 0;
  #startingSignals = new Set<Json>();
  #hasReceivedBeforeRestart = false;
  /** The step of the latest restart, if any, which `exported` puts first. */
  #restart: Json[] = [];
  /** The API's Published message for each name under which the task has published a value. */
  readonly #published = new Map<string, Json>();
  /**
   * The Published messages since the last step, by name. If the attempt fails, the next attempt publishes these values
   * again.
   */
  readonly unsettled = new Map<string, Json>();
  /** The steps that survive a restart: the latest published value of each name, and the answers to requests. */
  readonly #valuesAndAnswers: Json[] = [];
  /** The name and id of each request that the task has received, including before a restart. */
  readonly #requests = new Set<string>();

  constructor(
    given: Json,
    fields: Json,
    readonly clock: Clock,
  ) {
    const spec: Json = { queue: "default", ...Object.fromEntries(Object.entries(given).map(toResponseField)) };
    this.record = { ...fields, state: "READY", spec, submit_time: clock.read(), attempts: 0, failures: 0, steps: [], waits: [] };
    this.keyScope = { queue: spec.queue || "default", kind: spec.kind };
    this.lineage = new Lineage(new Set([spec.kind]));
    this.finished = new Promise((resolve) => (this.finish = resolve));
    this.#input = { payload: spec.payload, content_type: spec.content_type };
  }

  /** Reports whether the task was submitted with a unique key, in the queue and kind that the look-up names. */
  hasKey({ uniqueKey, queue, kind }: ByKey): boolean {
    const inScope = (!queue || queue === this.keyScope.queue) && (!kind || kind === this.keyScope.kind);
    return inScope && this.record.spec.unique_key === uniqueKey;
  }

  get #waits(): Json[] {
    return this.record.waits;
  }

  get #history(): Json[] {
    return [...this.record.steps, ...this.#arrived];
  }

  get maxAttempts(): number {
    return this.record.spec.max_attempts ?? MAX_ATTEMPTS;
  }

  /** The ids of the child tasks that this task waits for. */
  get children(): number[] {
    return this.#waits.flatMap(({ task }) => task ?? []);
  }

  /** The open wait that times out first, if any wait has a time limit. */
  get timer(): Json | undefined {
    return this.#waits.filter(({ due }) => due).sort((a, b) => a.due - b.due)[0];
  }

  /**
   * Whether the task waits only for time to pass. Skipping that time then cannot decide a race with a signal or a child
   * task.
   */
  get onlySleeps(): boolean {
    return this.#waits.length > 0 && this.#waits.every(({ kind, due }) => due && kind !== SIGNAL);
  }

  /** Applies the changes of an update to the task's options. */
  update(changes: Json): void {
    const { spec } = this.record;
    if ("delay" in changes || "runAt" in changes) {
      delete spec.delay;
      delete spec.run_at;
    }
    Object.assign(spec, Object.fromEntries(Object.entries(changes).map(toResponseField)));
  }

  /** Starts an attempt, and returns its assignment. */
  assign(fence: number): Json {
    const record = Object.assign(this.record, { state: "RUNNING", steps: this.#history, parked_for: undefined });
    const { id, spec, submit_time, steps, waits } = record;
    this.#arrived = [];
    this.woken = false;
    this.#settle();
    const which = { task: id, fence: String(fence), attempt: ++record.attempts, round: this.#round, submit_time };
    const open = this.inSaga && this.cancelReason === undefined ? [...waits, SAGA_WAIT] : [...waits];
    const known = { failures: record.failures, max_attempts: this.maxAttempts, labels: spec.labels, request_id: spec.request_id };
    return { ...which, ...known, ...this.#input, queue: spec.queue, kind: spec.kind, steps: [...steps], waits: open, published: [...this.#published.values()] };
  }

  /** Records a step of the running attempt. */
  keep(step: Json): string {
    if (!step.publish) {
      this.#settle();
    }
    if (step.publish || step.answers) {
      this.#publish(step);
      return "STEP_RECORDED";
    }
    this.record.steps.push({ ...step, task: undefined, elapsed: undefined, kind: step.error ? "STEP_FAILURE" : "STEP_RUN", time: this.clock.read() });
    this.record.failures = 0;
    return "STEP_RECORDED";
  }

  #publish({ name, result, content_type, error, publish, nested, answers, binding }: Json): void {
    const step = { name, result, content_type, error, time: this.clock.read(), position: this.record.steps.length };
    const known = this.find(name, answers);
    if (answers) {
      if (!known) {
        this.#valuesAndAnswers.push({ ...step, kind: "STEP_ANSWER", request_id: answers });
      }
      const outcome = { outcome: error ? REJECTED : ANSWERED, outcome_binding: binding };
      const signals = this.#history.filter((one) => one.name === name && one.request_id === answers && !one.answered);
      signals.forEach((signal) => Object.assign(signal, outcome, { answered: true }));
      return;
    }
    const value = { ...step, kind: "STEP_VALUE", index: (known?.index ?? 0) + 1 };
    this.#valuesAndAnswers[known ? this.#valuesAndAnswers.indexOf(known) : this.#valuesAndAnswers.length] = value;
    if (!nested) {
      this.unsettled.set(name, { name, count: publish, position: step.position });
    }
  }

  #settle(): void {
    this.unsettled.forEach((published, name) => this.#published.set(name, published));
    this.unsettled.clear();
  }

  /**
   * Returns the answer to the request `requestId`. Without a request id, it returns the latest value published under
   * `name`.
   */
  find(name: string, requestId?: string): Json | undefined {
    return this.#valuesAndAnswers.find((step) => step.name === name && step.request_id === requestId);
  }

  hasReceived(name: string, requestId: string): boolean {
    return this.#requests.has(JSON.stringify([name, requestId]));
  }

  /** Returns the record with its whole history, as a master would. */
  get exported(): Json {
    const steps = this.#history;
    for (const { position, ...step } of [...this.#valuesAndAnswers].sort((a, b) => b.position - a.position)) {
      steps.splice(position, 0, step);
    }
    return { ...this.record, steps: [...this.#restart, ...steps] };
  }

  /**
   * Opens a wait, unless the wait was opened before. For a call, `addChild` creates the child task, and `callTime` is
   * the start time.
   */
  start(park: Json, callTime: string, addChild: () => number): void {
    const { kind, name, index, patience, call, input_digest } = park;
    if (isSagaWait(park)) {
      this.inSaga = true;
    } else if (!call && this.#history.some((step) => same(step, park))) {
      this.woken = true;
    } else if (!this.#waits.some((wait) => same(wait, park))) {
      const since = call ? callTime : this.clock.read();
      const due = patience && this.clock.milliseconds + 1000 * seconds(patience);
      const task = call && addChild();
      this.#waits.push({ kind, name, index, since, due, until: due && new Date(due).toISOString(), task, input_digest });
      this.unstarted.push(...(task ? [task] : []));
      this.record.failures = 0;
    }
  }

  /** Abandons the given waits, and returns the ids of their child tasks. */
  giveUp(parks: Json[]): number[] {
    this.inSaga &&= !parks.some(isSagaWait);
    const dropped = this.#waits.filter((wait) => parks.some((park) => same(wait, park)));
    this.record.waits = this.#waits.filter((wait) => !dropped.includes(wait));
    const calls = dropped.filter(({ task }) => task);
    this.#arrived.push(...calls.map((wait) => ({ ...wait, error: "CANCELLED", time: this.clock.read() })));
    return calls.map(({ task }) => task);
  }

  /**
   * Records the cancellation of a task that is inside a saga. Closes all of the task's waits, except the waits for
   * child tasks.
   */
  beginCompensation(reason: string): void {
    const { record } = this;
    if (record.state === "DEAD") {
      this.finished = new Promise((resolve) => (this.finish = resolve));
    }
    const time = this.clock.read();
    const signal = { ...SAGA_WAIT, result: Buffer.from(reason).toString("base64"), time, since: time };
    if (this.cancelReason === undefined) {
      // In the history, the cancellation comes before the steps of a stopping attempt. It also comes before the events
      // that no attempt has seen.
      record.steps.push(signal);
    }
    this.cancelReason ??= reason;
    this.woken = true;
    const state = this.attempt ? "STOPPING" : "READY";
    Object.assign(record, { state, compensating: true, failures: 0, waits: this.#waits.filter(({ task }) => task), parked_for: undefined, finish_time: undefined });
  }

  /**
   * Returns the signals that a successful task passes on to a follow-up task. These are the signals from
   * signal-with-start that the handler has not received.
   *
   * A task that has received no signal at all does not pass on the signals that started it. Each task thereby uses up a
   * signal, so every chain of follow-up tasks ends.
   */
  signalsForSuccessor(): Json[] {
    const signals = this.#history.filter((step) => isSignal(step) && !step.error);
    const hasReceived = this.#hasReceivedBeforeRestart || signals.some((signal) => !signal.unreceived);
    return signals.filter((signal) => signal.unreceived && signal.passes_on && (hasReceived || !this.#startingSignals.has(signal)));
  }

  /** Records the task's current signals as the signals that arrived with its submit. */
  noteStartingSignals(): void {
    this.#startingSignals = new Set(this.#history);
  }

  suspend(): void {
    this.woken ||= this.#waits.length === 0;
    Object.assign(this.record, { state: "SCHEDULED", parked_for: this.#waits[0] });
  }

  /**
   * Restarts the task with a new input. Its steps are discarded, except the signals that the handler has not received
   * yet.
   */
  restart({ payload, content_type, received = {} }: Json): void {
    const kept = this.#history.filter((step) => isSignal(step) && !step.error && (step.index ?? 0) >= (received[step.name] ?? 0));
    this.record.steps = [];
    this.#arrived = [];
    this.#input = { payload, content_type };
    this.#round++;
    this.#hasReceivedBeforeRestart ||= Object.values(received).some(Boolean);
    this.inSaga = false;
    this.#restart = [{ kind: "STEP_RESTART", result: payload, content_type, time: this.clock.read() }];
    this.#published.clear();
    this.unsettled.clear();
    this.#valuesAndAnswers.forEach((step) => (step.position = 0));
    this.woken = true;
    for (const signal of kept) {
      const { name, result, content_type, request_id, answered, outcome, outcome_binding, passes_on } = signal;
      this.signal(name, { result, content_type, request_id, answered, outcome, outcome_binding, passes_on });
      if (this.#startingSignals.has(signal)) {
        this.#startingSignals.add(this.#arrived.at(-1)!);
      }
    }
  }

  signal(name: string, content: Json): void {
    const taken = new Set(this.#history.filter((step) => isSignal(step) && step.name === name).map(({ index = 0 }) => index));
    let index = 0;
    while (taken.has(index)) {
      index++;
    }
    if (content.request_id) {
      this.#requests.add(JSON.stringify([name, content.request_id]));
    }
    this.#arrive({ kind: SIGNAL, name, index }, content);
  }

  /**
   * Handles the handler's success, and marks the signals that the handler has not received. If an unreceived signal
   * prevents the success, the method marks nothing and returns false, and the handler has to run again.
   */
  complete(signals: Json[] = []): boolean {
    const read = new Map(signals.map((one) => [one.name, one]));
    const left = this.#history.filter((step) => isSignal(step) && !step.error && (step.index ?? 0) >= (read.get(step.name)?.count ?? 0));
    this.woken = left.some(({ name }) => read.get(name)?.none_pending);
    if (!this.woken) {
      left.forEach((step) => (step.unreceived = true));
      this.record.steps = this.#history;
      this.#arrived = [];
    }
    return !this.woken;
  }

  /** Advances the clock to the task's earliest timer, and ends that wait. */
  expire(): void {
    const timer = this.timer!;
    this.clock.milliseconds = Math.max(this.clock.milliseconds, Math.ceil(timer.due));
    this.#arrive(timer, timer.kind === SIGNAL ? { error: "timed out" } : {});
  }

  childFinished({ id, state, result, result_content_type, error = "" }: Json): void {
    const wait = this.#waits.find(({ task }) => task === id);
    if (wait) {
      this.#arrive(wait, state === "SUCCEEDED" ? { result, content_type: result_content_type } : { error: `${state}: ${error}` });
    }
  }

  /** Appends a step to the history. If the task is waiting for that step, the wait ends and the task wakes. */
  #arrive({ kind, name, index, task }: Json, content: Json): void {
    const recorded = kind === SIGNAL && index ? "STEP_REPEATED_SIGNAL" : kind;
    const step = { kind: recorded, name, index, task, time: this.clock.read(), ...content };
    const wait = this.#waits.find((one) => same(one, step));
    this.record.waits = this.#waits.filter((one) => one !== wait);
    this.#arrived.push({ ...step, since: wait?.since, input_digest: wait?.input_digest });
    this.woken ||= wait !== undefined;
  }
}

/** Reports whether two steps or waits have the same identity. */
function same(a: Json, b: Json): boolean {
  return a.name === b.name && (a.index ?? 0) === (b.index ?? 0) && (a.kind === b.kind || (isSignal(a) && isSignal(b)));
}

/** Converts a field of a submitted task to the form that a master's response would have. */
function toResponseField([name, value]: [string, unknown]): [string, unknown] {
  const field = name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return [field, FIELDS.TaskSpec![field] === "duration?" ? `${parseSeconds(value)}s` : value];
}
