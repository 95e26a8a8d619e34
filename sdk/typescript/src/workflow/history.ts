/**
 * This module holds a handler's view of its task's history: the recorded steps and the open waits.
 *
 * A finished wait is also a step of the history. A step's position is its index in the history. The order of the steps
 * decides every race, so a replay makes the same decisions as the first run.
 */

import { decodedSize, DEFAULT_SIZE } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import { HistorySize } from "./history-limits.js";

export const SIGNAL = "STEP_SIGNAL";
/** The maximum size of the name of a step or a wait, in bytes. */
export const MAX_NAME = 128;

/** The `result` that marks a failed try as the last try of its step. All SDKs write the same value. */
export const FINAL = Buffer.from('{"final":true}').toString("base64");
/**
 * The content type that marks a nested step. A replay skips a nested step, because it skips the outer step's function.
 */
export const NESTED = "application/json; nested=1";
/** The first word in the `result` of the entry for a failed compensation. See compensation.ts. */
export const FAILED_COMPENSATION = "compensation";
/** The word has 12 bytes, so its base64 form is a prefix of every such `result`. */
const FAILED_COMPENSATION_PREFIX = Buffer.from(FAILED_COMPENSATION).toString("base64");
/**
 * The text that identifies a rerun marker by its name. A rerun marker is a history entry from an earlier SDK release.
 * It lists the steps that had failed before the handler rejected a request. See reruns.ts.
 */
export const AFTER_ERRORS = "rejected after errors";
/** The text that identifies, by its name, the marker with which a saga begins to compensate. */
const COMPENSATING = " (compensating";
/** The text that identifies, by its name, the marker for the place of a step's failure. See `Markers.failedAt`. */
export const RUNS_AGAIN = "runs again";
const NOTES = `started|compensating|after cancelling|checking waits|${RUNS_AGAIN}|validator accepted|validator refused|${AFTER_ERRORS}`;
/** Matches the name of a marker, which is a step that the SDK adds by itself. See markers.ts. */
const MARKER = new RegExp(` \\((${NOTES})( \\d+)?\\)$`);

/**
 * The wait that tells the masters that the task has an open saga. While this wait is open, a cancellation or the
 * deadline sends the signal instead of finishing the task.
 */
export const SAGA_WAIT: Readonly<Json> = { kind: SIGNAL, name: "saga (cancelled)" };

/** Reports whether a history entry is the wait `SAGA_WAIT`, or the signal that has ended that wait. */
export function isSagaWait(step: Json): boolean {
  return step.name === SAGA_WAIT.name && isSignal(step);
}

/**
 * Reports whether an assignment is for a cancelled task that runs only to compensate its sagas. See cancellation.ts.
 */
export function isCompensatingRun({ steps }: Json): boolean {
  return steps?.some(isSagaWait) === true;
}

/** Reports whether a name belongs to a marker, which is a step that the SDK adds by itself. */
export function isMarker(name: string): boolean {
  return MARKER.test(name);
}

export function isSignal({ kind }: Json): boolean {
  return kind === SIGNAL || kind === "STEP_REPEATED_SIGNAL";
}

/** Returns the key that identifies a step or a wait within its task. */
export function keyOf(step: Json): string {
  return `${isSignal(step) ? SIGNAL : step.kind} ${step.index ?? 0} ${step.name ?? ""}`;
}

/**
 * Reports whether a manual retry may have left history entries that even unchanged code reaches late, or never. A
 * manual retry drops steps, but keeps the signals after those steps, the sleeps after a failure, and the work after a
 * failed compensation. The result is therefore true if the task was retried manually, and has a finished wait or a saga
 * that has begun to compensate.
 */
export function mayHaveRetryGaps({ retried, steps = [] }: Json): boolean {
  return Boolean(retried) && steps.some(({ since, name = "" }: Json) => since !== undefined || name.includes(COMPENSATING));
}

/**
 * Returns, for each signal name, how many signals the handler is known to have received. A signal that arrived before
 * the handler waited for it may still be unread. Such a signal counts only if it was answered, or if the handler has
 * waited for a later signal with that name.
 */
export function countReceived(steps: Json[], waits: Json[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { name, index = 0 } of waits.filter(isSignal)) {
    counts.set(name, Math.max(counts.get(name) ?? 0, index));
  }
  for (const { name, index = 0 } of steps.filter((step) => isSignal(step) && (step.since || step.answered))) {
    counts.set(name, Math.max(counts.get(name) ?? 0, index + 1));
  }
  return counts;
}

/**
 * A point in a handler's run. `time` is the latest time of the steps that the handler has received. `own` is the key of
 * the last step that the run has recorded itself.
 */
export interface Moment {
  readonly time: string;
  readonly own?: string;
}

/**
 * The origin of a result: a step or a wait of the handler itself, a compensation, or a step inside another step. The
 * results of a late compensation (see compensation.ts) and of the steps inside it are "late".
 */
export type ResultSource = "handler" | "compensation" | "nested step" | "late";

/** The steps and open waits of earlier attempts, and the changes that this attempt makes. */
export class History {
  readonly steps: Json[] = [];
  /** The index in `steps` of each step, by the step's key. */
  readonly positions = new Map<string, number>();
  /** The waits that have been sent to the masters and have not finished, by key. */
  readonly open = new Map<string, Json>();
  /** The keys of the steps, failed tries, sleeps and child calls that the handler has requested in this run. */
  readonly asked = new Set<string>();
  /** For each signal name, the index that follows the last signal that was sent to the task. */
  readonly sent = new Map<string, number>();
  /** The number of entries that count towards the history's limit, including running steps and unsent waits. */
  count = 0;
  size = new HistorySize();
  /**
   * The approximate memory in bytes of the task's payload, of `steps`, and of the values that were downloaded later.
   */
  loadedBytes = 0;
  /** The approximate memory in bytes of the steps that this attempt has recorded. */
  recordedBytes = 0;
  /** The number of steps that this attempt has recorded. These steps are added to `steps` only in the next attempt. */
  recorded = 0;
  /** The new waits that have not been sent to the masters yet, by key. */
  readonly starts = new Map<string, Json>();
  /** The waits that the handler has cancelled. The cancellations are sent to the masters with the next suspension. */
  readonly cancels: Json[] = [];
  /**
   * The highest position whose result the handler has received. The value is Infinity once this run has recorded a step
   * itself. Late results do not count.
   */
  deliveredPosition = -1;
  /**
   * The position of the last result that the handler has received, apart from compensations and nested steps. It is
   * Infinity for a step that the handler has recorded itself.
   *
   * Unlike `deliveredPosition`, this position can decrease. For example, a replay runs a permanently failed
   * compensation again, and afterwards continues with older results.
   */
  latest = -1;
  /** The point that the handler has reached in its run. */
  seen: Moment = { time: "" };
  /**
   * The number of failures that the handler has received. `Markers.start` uses it to keep a manual retry from dropping
   * those failures. A failure does not count if a later step in the history has succeeded at its first try.
   */
  failures = 0;
  /** Whether a saga may have begun to compensate in an earlier attempt. */
  compensates = false;
  /** Whether an earlier attempt has recorded that a compensation has failed permanently. */
  hasFailedCompensation = false;
  /**
   * Whether a saga is open, so that the task needs `SAGA_WAIT`. The value is undefined until the first saga starts, and
   * in a cluster below the feature level `COMPENSATIONS`.
   */
  inSaga: boolean | undefined;
  /**
   * The position of the signal that has ended `SAGA_WAIT`. If it is set, the task is cancelled and runs only to
   * compensate.
   */
  cancelledAt: number | undefined;
  /**
   * The positions of the rerun markers. Earlier SDK releases added such an entry to the history to list the steps that
   * had failed before the handler rejected a request. See reruns.ts.
   */
  readonly rerunMarkers: number[] = [];
  /** The position of the last step that succeeded at its first try. */
  #lastFirstTrySuccess = -1;
  /** The position of the last compensation that has finished, or -1 if the handler has received another result since. */
  #latestCompensation = -1;
  readonly #stepsSize = new HistorySize();

  /** Updates the history from the assignment of a new attempt: adds the new steps, and replaces the open waits. */
  extend({ steps = [], waits = [] }: Json): void {
    for (const step of steps) {
      if (!this.positions.has(keyOf(step))) {
        this.#add(step);
      }
    }
    this.open.clear();
    for (const wait of waits) {
      this.open.set(keyOf(wait), wait);
    }
    this.count = this.steps.length + this.open.size + this.starts.size;
    this.size = this.#stepsSize.copy();
    this.recorded = 0;
    this.recordedBytes = 0;
  }

  #add(step: Json): void {
    const position = this.steps.push(step) - 1;
    const { kind, name, index = 0 } = step;
    this.positions.set(keyOf(step), position);
    this.loadedBytes += memoryOf(step);
    this.#stepsSize.add(step);
    if (kind === "STEP_RUN" && name.includes(` (${AFTER_ERRORS}`) && isMarker(name)) {
      this.rerunMarkers.push(position);
    }
    if (kind === "STEP_RUN" && !this.positions.has(keyOf({ kind: "STEP_FAILURE", name }))) {
      this.#lastFirstTrySuccess = step.since ? this.#lastFirstTrySuccess : position; // a step with `since` started before a failure
      this.compensates ||= name.includes(COMPENSATING);
    } else if (kind === "STEP_FAILURE") {
      this.hasFailedCompensation ||= step.result?.startsWith(FAILED_COMPENSATION_PREFIX) === true;
    } else if (isSagaWait(step)) {
      this.cancelledAt = position;
    } else if (isSignal(step) && !step.error) {
      this.sent.set(name, Math.max(this.sent.get(name) ?? 0, index + 1));
    }
  }

  /**
   * Adds a new step to the size totals, and returns the step to send. A step with a large result gets an empty
   * `result_blob`, which tells the worker to upload the result as a blob.
   */
  countNewStep(step: Json): Json {
    if (decodedSize(step.result) > DEFAULT_SIZE) {
      step = { ...step, result_blob: "" };
    }
    this.recordedBytes += memoryOf(step);
    this.size.add(step);
    return step;
  }

  /** Reports whether the history has a recorded step or an open wait with this key. */
  has(key: string): boolean {
    return this.positions.has(key) || this.open.has(key);
  }

  /**
   * Reports whether unchanged code would still request a recorded step. The step must not be a signal. The marker of a
   * failure stands for the missing result of its step.
   */
  expects(step: Json): boolean {
    const { kind, name, result, content_type } = step;
    const isResult = kind === "STEP_FAILURE" ? result === FINAL : kind !== "STEP_BACKOFF" && kind !== "STEP_RESTART";
    return isResult && !this.asked.has(keyOf(step)) && content_type !== NESTED && (!isMarker(name) || name.endsWith(` (${RUNS_AGAIN})`));
  }

  /**
   * Returns the names of the steps, sleeps and child calls of earlier runs that the handler has not requested in this
   * run.
   */
  unreached(): string[] {
    const asOutcome = (step: Json): Json => (step.kind === "STEP_FAILURE" && step.result !== FINAL ? { ...step, kind: "STEP_RUN", index: 0 } : step);
    const left = [...this.steps, ...this.open.values()].filter((step) => !isSignal(step) && this.expects(asOutcome(step)));
    const gaveUp = new Set(this.steps.filter((step) => step.result === FINAL && this.asked.has(keyOf(step))).map(({ name }) => name));
    return [...new Set(left.filter(({ kind, name }) => kind !== "STEP_FAILURE" || !gaveUp.has(name)).map(({ name }) => name))];
  }

  /** Reports whether the history has a result before `position` that the handler has not requested yet. */
  hasGapBefore(position: number): boolean {
    return this.steps.slice(0, position).some((step) => !isSignal(step) && this.expects(step));
  }

  /**
   * Whether the replay has passed the point in the history where the task was cancelled.
   *
   * A compensation that was recorded after that point counts only if the handler has requested all results from before
   * the cancellation. Otherwise the compensation had first failed at an earlier point, and the handler had continued.
   */
  get isPastCancellation(): boolean {
    const { cancelledAt = Infinity } = this;
    return this.latest > cancelledAt || (this.#latestCompensation > cancelledAt && !this.hasGapBefore(cancelledAt));
  }

  /** Records the position of a result that the handler receives. */
  advance(position: number, source: ResultSource): void {
    if (source === "late") {
      return;
    }
    this.deliveredPosition = Math.max(this.deliveredPosition, position);
    if (source === "compensation") {
      this.#latestCompensation = position;
    } else if (source === "handler") {
      this.latest = position;
      this.#latestCompensation = -1;
    }
  }

  /** Records that the handler receives the result of a step. */
  see(step: Json, source: ResultSource = "handler"): void {
    const { time = "", error } = step;
    const position = this.positions.get(keyOf(step))!;
    this.advance(position, source);
    if (error && position > this.#lastFirstTrySuccess) {
      this.failures++;
    }
    if (source !== "late" && sortable(time) > this.seen.time) {
      this.seen = { ...this.seen, time: sortable(time) };
    }
  }

  /**
   * Returns the timestamp of a point in the handler's run, as a replay would compute it. A step that this attempt has
   * recorded has no timestamp yet, and counts as later than all known times.
   */
  timeOf({ time, own }: Moment): string {
    const ownTime = own ? sortable(this.steps[this.positions.get(own) ?? -1]?.time ?? "9999") : "";
    return ownTime > time ? ownTime : time;
  }

  /** Whether the masters know that a saga is open, or a request that tells them is in progress. */
  get hasSagaWait(): boolean {
    return this.open.size > 0 && this.open.has(keyOf(SAGA_WAIT));
  }

  /** Whether a saga is open, and the masters have not been told yet. */
  get lacksSagaWait(): boolean {
    return this.inSaga === true && this.cancelledAt === undefined && !this.hasSagaWait;
  }

  /**
   * Whether the masters still assume that a saga is open, although all sagas have finished. The value is false until
   * the replay has reached all history entries, because the replay may still find an open saga.
   */
  get hasSpareSagaWait(): boolean {
    return this.inSaga === false && this.hasSagaWait && this.unreached().length === 0;
  }

  /**
   * Cancels a sleep or a child call. If `letsFinish` is true, the masters do not interrupt a running child task, so
   * that the child gets an outcome.
   */
  cancel({ kind, name, index }: Json, letsFinish: boolean): void {
    const key = keyOf({ kind, name, index });
    if (this.starts.delete(key)) {
      this.count--;
    } else if (this.open.has(key)) {
      this.cancels.push({ kind, name, index, let_finish: (letsFinish && kind === "STEP_CALL") || undefined });
    }
  }
}

function memoryOf({ name = "", result, error = "" }: Json): number {
  return name.length + error.length + decodedSize(result);
}

/**
 * Returns a timestamp in a form that sorts correctly as text. With the final "Z", a shorter fraction would sort last.
 */
export function sortable(time: string): string {
  return time.replace("Z", "");
}
