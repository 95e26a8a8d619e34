/** This module sends a workflow's requests to the masters, and checks the limits on steps and waits beforehand. */

import { Permanent, Stopped, TaskraftError } from "../core/errors.js";
import { now } from "../core/pause.js";
import { decodedSize } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import { History, keyOf, SAGA_WAIT } from "./history.js";
import { HistoryUsage, NEARLY_FULL } from "./history-usage.js";
import { PendingRequests } from "./pending-requests.js";
import type { WorkflowAttempt } from "./protocols.js";
import { type Disagreement, owedDisagreement } from "./replay-errors.js";
import { Reruns } from "./reruns.js";
import { SagaSteps } from "./saga-steps.js";
import { isNewWarning } from "./task-warnings.js";
import { never } from "./wait.js";

/** The maximum number of waits that one request starts. */
const MAX_STARTS = 1000;
const MAX_START_BYTES = 768 << 10;
/** The maximum size of the waits in an attempt's report, which shares its request with other reports. */
const MAX_REPORTED_BYTES = 192 << 10;
const YEAR_SECONDS = 365 * 86400;

/** The prefix of the worker's response to a step whose result can never be uploaded. */
export const REJECTED = "rejected: ";

/**
 * For each host, the feature level that its cluster is known to have. A level is never lowered, so it can be cached.
 */
const levels = new WeakMap<object, number>();

/** Holds the history of one run of a handler, and makes the run's requests to the worker and the masters. */
export class Session {
  readonly history = new History();
  readonly consumed = new HistoryUsage();
  readonly requests = new PendingRequests();
  readonly reruns = new Reruns(this.history);
  /** The time at which the history was last updated from an assignment. */
  updated = now();
  /**
   * Whether the handler has stayed in memory during a suspension, and has continued in a later attempt without a
   * replay.
   */
  hasResumed = false;
  /**
   * The number of sagas that are compensating. While this number is above 0, `reserve` does not check the history's
   * limits. A limit may be the reason why a saga has failed, and the masters allow a margin beyond each limit.
   */
  compensating = 0;
  /**
   * The compensations that have been started, by name. A saga that takes over from an inner saga awaits the same
   * promises.
   */
  readonly compensations = new Map<string, Promise<unknown>>();
  #flushing: Promise<void> | undefined;
  #sagaSteps: SagaSteps | undefined;
  #announcing: Promise<void> | undefined;
  #warnedOfDisagreement = false;

  constructor(readonly attempt: WorkflowAttempt) {
    this.history.extend(attempt.assignment);
    this.history.loadedBytes += decodedSize(attempt.assignment.payload);
  }

  /** Moves a handler that has stayed in memory during a suspension on to the task's next attempt. */
  resume(assignment: Json): void {
    const { sealer } = this.attempt;
    const { steps = [], waits } = assignment;
    this.attempt.follow(assignment);
    this.hasResumed = true;
    this.history.extend({ steps: sealer ? steps.map((step: Json) => sealer.openOwn(step)) : steps, waits });
    this.updated = now();
  }

  /**
   * Fails the attempt with an error that the handler cannot catch. Outside the handler this does nothing, and
   * middleware gets the error from its next step.
   */
  fail(error: unknown): void {
    this.attempt.running?.fail(error);
  }

  /**
   * Returns the error for a replay that fails to reject a request that an earlier run has rejected. The error names the
   * oldest such request.
   */
  owedError(): Disagreement {
    const [oldest] = this.requests.owed;
    return owedDisagreement(oldest!, this.reruns.succeeded);
  }

  /**
   * Handles a contradiction between the replay and the history. If `isBinding` is true, the attempt fails and the
   * promise never settles. Otherwise the run only gets one warning, because an older history may contradict itself.
   */
  async disagree(error: Disagreement, isBinding: boolean): Promise<void> {
    if (isBinding) {
      this.fail(error);
      return never();
    }
    if (!this.#warnedOfDisagreement) {
      this.#warnedOfDisagreement = true;
      this.warn(error.message);
    }
  }

  /**
   * Counts a history entry that the handler receives, for the totals on which `shouldRestart` decides. Callers must
   * leave out entries inside a step, because a replay does not reach them.
   */
  consume(text: string, payloadBytes = 0, resultBytes = 0): void {
    this.consumed.add(text, payloadBytes, resultBytes);
    if (this.consumed.reaches(3 / 4) && isNewWarning(this.attempt.assignment, NEARLY_FULL)) {
      this.warn(NEARLY_FULL);
    }
  }

  /** Reports whether the handler has consumed so much of its history that it should restart here. */
  shouldRestart(): boolean {
    return this.consumed.callsForRestart(this.requests.unreplied.size > 0);
  }

  /** Writes a line to the task's output and to the worker's log. */
  warn(text: string): void {
    this.attempt.writeError(`${text}\n`);
    this.attempt.host.log(`task ${this.attempt.task}: ${text}`);
  }

  /**
   * Sends a request to the worker, and returns the response. Throws if the request is rejected. The attempt handles the
   * requests "suspend", "wake" and "watch", and worker/workflow-requests.ts lists the other requests.
   */
  async ask(request: Json): Promise<Json> {
    const said: Json = JSON.parse(await this.attempt.request(request));
    if (said.refused) {
      throw new (said.permanent ? Permanent : TaskraftError)(said.refused);
    }
    return said;
  }

  /** Reports whether the cluster is known to have a feature level, without a request. */
  knows(level: number): boolean {
    return (levels.get(this.attempt.host) ?? 0) >= level;
  }

  /**
   * Reports whether the cluster has a feature level, and asks the worker if necessary. The worker may use a recent
   * response.
   */
  async has(level: number): Promise<boolean> {
    if (!this.knows(level)) {
      levels.set(this.attempt.host, (await this.ask({ ask: "level", level })).level);
    }
    return this.knows(level);
  }

  /** Throws `Permanent` if a wait is longer than the masters accept. */
  async checkWait(name: string, seconds: number): Promise<void> {
    if (seconds > 100 * YEAR_SECONDS) {
      throw new Permanent(`wait "${name}" lasts ${Math.round(seconds / 86400)} days, want at most 100 years`);
    }
  }

  /**
   * Reserves room in the history for `count` more steps or waits, before any of them has an effect. Throws `Permanent`
   * if the history is full.
   */
  async reserve(name: string, count: number): Promise<void> {
    const { history } = this;
    const limit = count > 0 && !this.compensating && history.size.exceeded(history.count + count);
    if (limit) {
      throw new Permanent(`step "${name}" was not started: a task can have ${limit}; continue with a restart`);
    }
    history.count += count;
  }

  /**
   * Whether the replay may reach a late compensation (see compensation.ts). A manual retry drops the entries that would
   * prove it.
   */
  get mayCompensateLate(): boolean {
    return this.history.hasFailedCompensation || this.attempt.assignment.retried === true;
  }

  get sagaSteps(): SagaSteps {
    return (this.#sagaSteps ??= new SagaSteps(this.attempt));
  }

  /** Checks the masters' response to a step, and throws the matching error unless the step is recorded. */
  confirm(name: string, answer: string): void {
    switch (answer) {
      case "STEP_RECORDED":
        return;
      case "STEP_VOID":
        this.attempt.stop("lost");
        throw new Stopped(this.attempt.stopping!);
      case "STEP_FULL":
        throw new Permanent("the task has reached its limit on the number or size of steps");
      case "STEP_OTHER":
        throw new Permanent(`step "${name}" is recorded with another result`);
      default:
        throw answer.startsWith(REJECTED) ? new Permanent(`step "${name}" was ${answer}`) : new TaskraftError(`step "${name}" is not recorded: ${answer}`);
    }
  }

  /**
   * Tells the masters that a saga is open, unless they already know. Returns the request that is in progress, if there
   * is one.
   */
  announceSaga(): Promise<void> | undefined {
    if (this.history.lacksSagaWait) {
      this.#announcing = this.#announceSaga().finally(() => (this.#announcing = undefined));
    }
    return this.#announcing;
  }

  async #announceSaga(): Promise<void> {
    const { open } = this.history;
    open.set(keyOf(SAGA_WAIT), SAGA_WAIT);
    try {
      const { outcome } = await this.ask({ ask: "waits", start: [SAGA_WAIT] });
      // The masters register the saga even for a stopping attempt. Their stop arrives later, and waits for the running
      // step.
      if (outcome !== "STEP_VOID" || this.sagaSteps.running === 0) {
        this.confirm(SAGA_WAIT.name, outcome);
      }
    } catch (e) {
      open.delete(keyOf(SAGA_WAIT));
      throw e;
    }
  }

  /**
   * Sends the new waits to the masters without suspending the task. Returns the request that is in progress, if there
   * is one.
   */
  flush(): Promise<void> | undefined {
    if (this.history.starts.size > 0) {
      this.#flushing ??= this.#flush().finally(() => (this.#flushing = undefined));
    }
    return this.#flushing;
  }

  async #flush(): Promise<void> {
    const { starts, open } = this.history;
    while (starts.size > 0) {
      if (this.history.lacksSagaWait) {
        starts.set(keyOf(SAGA_WAIT), SAGA_WAIT); // a child task may have an effect that the saga has to undo
      }
      const start = selectWaitsThatFit(starts, MAX_START_BYTES);
      const move = (from: Map<string, Json>, to: Map<string, Json>): void => start.forEach((park) => from.delete(keyOf(park)) && to.set(keyOf(park), park));
      move(starts, open);
      try {
        const { outcome, deferred } = await this.ask({ ask: "waits", start });
        if (outcome === "STEP_VOID") {
          await this.sagaSteps.outlast();
        }
        this.confirm("", outcome);
        if (deferred) {
          // The masters have no room for more child tasks, so a later attempt starts them.
          starts.forEach((park, key) => park.call && starts.delete(key) && open.set(key, park));
        }
      } catch (e) {
        move(open, starts); // sending the waits again does no harm
        throw e;
      }
    }
  }

  /**
   * Returns a request that has to finish before the task is suspended, if there is one. The attempt's report has room
   * for only a few waits, so a larger number is sent ahead.
   */
  sendAhead(): Promise<unknown> | undefined {
    const { starts } = this.history;
    const tooMany = selectWaitsThatFit(starts, MAX_REPORTED_BYTES).length < starts.size;
    return tooMany ? this.flush() : this.#flushing;
  }
}

/** Returns as many of the first waits as fit into one request of `bytes` bytes. The first wait is always included. */
function selectWaitsThatFit(parks: Map<string, Json>, bytes: number): Json[] {
  const fit: Json[] = [];
  for (const park of parks.values()) {
    bytes -= JSON.stringify(park).length;
    if (fit.length === MAX_STARTS || (fit.length > 0 && bytes < 0)) {
      break;
    }
    fit.push(park);
  }
  return fit;
}
