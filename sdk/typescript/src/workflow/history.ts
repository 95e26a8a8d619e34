/**
 * A handler's view of its task's steps and waits. The order of the steps decides every race, so a replay decides as
 * the first run did.
 */

import { decodedSize, DEFAULT_SIZE } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import { HistorySize } from "./history-limits.js";

export const SIGNAL = "STEP_SIGNAL";
export const MAX_NAME = 128; // bytes

/** The result of the failed try after which a step gave up. All SDKs write it alike. */
export const FINAL = Buffer.from('{"final":true}').toString("base64");
/** The content type of a step inside another, which a replay skips together with the outer step's function. */
export const NESTED = "application/json; nested=1";
/** The note of the markers of reruns.ts. */
export const AFTER_ERRORS = "rejected after errors";
const NOTES = `started|compensating|after cancelling|checking waits|runs again|validator accepted|validator refused|${AFTER_ERRORS}`;
/** The names of markers.ts. */
const MARKER = new RegExp(` \\((${NOTES})( \\d+)?\\)$`);

/** While a task waits for this signal, a cancellation or the deadline sends it instead of finishing the task. */
export const SAGA_WAIT: Readonly<Json> = { kind: SIGNAL, name: "saga (cancelled)" };

/** Reports whether a step or a wait is SAGA_WAIT, or its signal. */
export function isSagaWait(step: Json): boolean {
  return step.name === SAGA_WAIT.name && isSignal(step);
}

/** Reports whether an assignment is for a compensating run. See cancellation.ts. */
export function isCompensatingRun({ steps }: Json): boolean {
  return steps?.some(isSagaWait) === true;
}

/** Reports whether the SDK has added the step with this name by itself. */
export function isMarker(name: string): boolean {
  return MARKER.test(name);
}

export function isSignal({ kind }: Json): boolean {
  return kind === SIGNAL || kind === "STEP_REPEATED_SIGNAL";
}

/** Returns what identifies a step or a wait within its task. */
export function keyOf(step: Json): string {
  return `${isSignal(step) ? SIGNAL : step.kind} ${step.index ?? 0} ${step.name ?? ""}`;
}

/**
 * Reports whether an assignment shows a manual retry, and has a wait that has ended. A retry drops steps but keeps the
 * signals that followed them, and the sleeps that followed a failure. Unchanged code reaches those late, or never.
 */
export function mayHaveRetryGaps({ retried, steps = [] }: Json): boolean {
  return Boolean(retried) && steps.some(({ since }: Json) => since !== undefined);
}

/** Returns for each name how many signals a handler is known to have received. Only an answer or a later wait reveals that of an early one. */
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

/** A point in a handler's run: the latest time of the steps that it has got, and the key of the last that it has recorded. */
export interface Moment {
  readonly time: string;
  readonly own?: string;
}

/** The steps and open waits of earlier attempts, and the changes that this attempt makes. */
export class History {
  readonly steps: Json[] = [];
  readonly positions = new Map<string, number>();
  readonly open = new Map<string, Json>();
  /** The keys of the steps, failed tries, sleeps and calls that the handler has asked for. */
  readonly asked = new Set<string>();
  /** By name: the index after the last signal that was sent. */
  readonly sent = new Map<string, number>();
  /** Towards the limits, with running steps and unsent waits. */
  count = 0;
  size = new HistorySize();
  /** The memory of the payload, of `steps`, and of the values that were downloaded later. */
  loadedBytes = 0;
  /** The memory of the steps that this attempt has recorded. */
  recordedBytes = 0;
  /** How many steps this attempt has recorded. They join `steps` in the next one. */
  recorded = 0;
  /** Not sent yet. */
  readonly starts = new Map<string, Json>();
  /** Sent with the suspension. */
  readonly cancels: Json[] = [];
  /** The latest position that the handler has got. The steps that it records itself are beyond all. */
  given = -1;
  seen: Moment = { time: "" };
  /** How many failures the handler has got that have no step after them in the history. */
  failures = 0;
  /** Whether a saga may have begun to compensate in an earlier attempt. */
  compensates = false;
  /** Whether a saga is open, so that the task needs SAGA_WAIT. It is undefined until the first saga, and below that feature level. */
  inSaga: boolean | undefined;
  /** The position of the signal of SAGA_WAIT. With it, the task runs only to compensate. */
  cancelledAt: number | undefined;
  /** The positions of the markers of reruns.ts. */
  readonly rerunMarkers: number[] = [];
  /** The position of the last step that succeeded at its first try. */
  #acted = -1;
  readonly #stepsSize = new HistorySize();

  /** Takes the steps and waits of a new attempt's assignment. */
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
      this.#acted = step.since ? this.#acted : position; // with `since`, it began before a failure
      this.compensates ||= name.includes(" (compensating");
    } else if (isSagaWait(step)) {
      this.cancelledAt = position;
    } else if (isSignal(step) && !step.error) {
      this.sent.set(name, Math.max(this.sent.get(name) ?? 0, index + 1));
    }
  }

  /** Counts the bytes of a new step, and returns it. An empty `result_blob` has the worker upload the result. */
  weigh(step: Json): Json {
    if (decodedSize(step.result) > DEFAULT_SIZE) {
      step = { ...step, result_blob: "" };
    }
    this.recordedBytes += memoryOf(step);
    this.size.add(step);
    return step;
  }

  /** Reports whether a step is recorded, or a wait has been started. */
  has(key: string): boolean {
    return this.positions.has(key) || this.open.has(key);
  }

  /** Reports whether unchanged code has yet to ask for a step, which is not a signal. */
  expects(step: Json): boolean {
    const { kind, name, result, content_type } = step;
    const isResult = kind === "STEP_FAILURE" ? result === FINAL : kind !== "STEP_BACKOFF" && kind !== "STEP_RESTART";
    return isResult && !this.asked.has(keyOf(step)) && content_type !== NESTED && !isMarker(name);
  }

  /** Returns the names of the steps, sleeps and calls of earlier runs that the handler has not asked for. */
  unreached(): string[] {
    const asOutcome = (step: Json): Json => (step.kind === "STEP_FAILURE" && step.result !== FINAL ? { ...step, kind: "STEP_RUN", index: 0 } : step);
    const left = [...this.steps, ...this.open.values()].filter((step) => !isSignal(step) && this.expects(asOutcome(step)));
    const gaveUp = new Set(this.steps.filter((step) => step.result === FINAL && this.asked.has(keyOf(step))).map(({ name }) => name));
    return [...new Set(left.filter(({ kind, name }) => kind !== "STEP_FAILURE" || !gaveUp.has(name)).map(({ name }) => name))];
  }

  /** Notes that the handler gets a step. */
  see(step: Json): void {
    const { time = "", error } = step;
    const position = this.positions.get(keyOf(step))!;
    this.given = Math.max(this.given, position);
    if (error && position > this.#acted) {
      this.failures++;
    }
    if (sortable(time) > this.seen.time) {
      this.seen = { ...this.seen, time: sortable(time) };
    }
  }

  /** Returns the time that a replay finds for a moment. A step of this attempt is later than all known times. */
  timeOf({ time, own }: Moment): string {
    const ownTime = own ? sortable(this.steps[this.positions.get(own) ?? -1]?.time ?? "9999") : "";
    return ownTime > time ? ownTime : time;
  }

  /** Whether the masters know of an open saga, or are being told. */
  get hasSagaWait(): boolean {
    return this.open.size > 0 && this.open.has(keyOf(SAGA_WAIT));
  }

  /** Whether the masters have yet to learn of an open saga. */
  get lacksSagaWait(): boolean {
    return this.inSaga === true && this.cancelledAt === undefined && !this.hasSagaWait;
  }

  /** Whether all sagas have finished. A replay that is behind may still find one that is open. */
  get hasSpareSagaWait(): boolean {
    return this.inSaga === false && this.hasSagaWait && this.unreached().length === 0;
  }

  /** Gives up a sleep or a call. With `letsFinish`, the masters do not interrupt a running child task, so that it gets an outcome. */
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

/** Makes a shorter fraction of a second sort first. */
export function sortable(time: string): string {
  return time.replace("Z", "");
}
