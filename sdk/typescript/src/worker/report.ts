/** What becomes of a task when its handler has ended. */

import { cut, describe, explain, isError } from "../core/describe.js";
import { duration } from "../core/durations.js";
import { CannotRun, Permanent, RetryAfter, Snooze, Stopped, Unwell } from "../core/errors.js";
import { intentionIn } from "../core/intentions.js";
import { now } from "../core/pause.js";
import { HOLD, retrySeconds, snoozeSeconds } from "../core/retry-delay.js";
import { decodedSize, largest } from "../core/size-limits.js";
import { CONTENT_TYPE, encodeResult, type Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { Disagreement } from "../workflow/replay-errors.js";

const MAX_ERROR = 4 << 10; // bytes that masters keep
const YEAR = 364 * 86400; // seconds; masters take no longer pauses

/** An item of one of the lists in POST /v1/workers/{id}:report. */
export interface Report {
  to: "completions" | "failures" | "releases";
  body: Json;
}

/** The handler returned a value. */
export function returned(attempt: Attempt, value: unknown): Report {
  let result: string | undefined;
  try {
    result = encodeResult(value, `the result of ${attempt.kind}`);
  } catch (e) {
    return failed(attempt, `the result cannot be sent: ${(e as Error).message}`, { permanent: true });
  }
  if (decodedSize(result) > largest()) {
    return failed(attempt, `the result cannot be sent: got ${decodedSize(result)} bytes, want at most ${largest()}`, { permanent: true });
  }
  const { task, fence } = attempt.assignment;
  const body = { task, fence, result, content_type: result && CONTENT_TYPE, signals: attempt.signals };
  return { to: "completions", body: attempt.sealer?.seal(body) ?? body };
}

/** The sagas of a cancelled task have compensated. The masters ignore the result, and finish the cancellation. */
export function compensated(attempt: Attempt): Report {
  return { to: "completions", body: name(attempt) };
}

/** The handler waits for something, and starts again when that is there. */
export function parked(attempt: Attempt, park: Json): Report {
  return { to: "failures", body: { ...name(attempt), ...park } };
}

/** The handler threw something, which may be anything. */
export function threw(attempt: Attempt, error: unknown): Report {
  let report: Report;
  try {
    report = classify(attempt, error);
  } catch {
    report = failed(attempt, describe(error)); // such as a proxy that throws when it is inspected
  }
  const culprit = attempt.timedOutIn ?? attempt.failedSteps?.culprit(error);
  if (culprit && report.to === "failures" && !report.body.snooze) {
    report.body.step = culprit.name;
    report.body.step_elapsed = duration(now() - culprit.began);
  }
  return report;
}

function classify(attempt: Attempt, error: unknown): Report {
  const stopping = attempt.stopReason;
  const intention = intentionIn(error);
  const text = intention && intention === error ? explain(intention) : describe(error);
  if (intention instanceof Disagreement) {
    return failed(attempt, text, { permanent: true, elsewhere: true });
  }
  if (intention instanceof Permanent) {
    return failed(attempt, text, { permanent: true });
  }
  if (stopping === "draining" || stopping === "lost") {
    return released(attempt); // it did not fail by itself
  }
  if (intention instanceof Snooze || intention instanceof RetryAfter) {
    const seconds = intention instanceof Snooze ? snoozeSeconds(intention.seconds) : retrySeconds(intention.seconds);
    if (seconds === undefined) {
      return failed(attempt, `${text} (the delay is not a number, so the backoff applies)`);
    }
    const retry_after = duration(Math.min(Math.max(seconds, 0.001), YEAR));
    const hold = intention instanceof Snooze && intention[HOLD] ? `HOLD_${intention[HOLD].toUpperCase()}` : undefined;
    return failed(attempt, text, { retry_after, snooze: intention instanceof Snooze, hold });
  }
  if (intention instanceof CannotRun) {
    return released(attempt, "CANNOT_RUN", explain(intention));
  }
  if (intention instanceof Unwell) {
    return released(attempt, "UNWELL", explain(intention));
  }
  if (stopping && (error instanceof Stopped || (isError(error) && error.name === "AbortError"))) {
    return failed(attempt, stopping);
  }
  return failed(attempt, text);
}

/** The attempt failed, with what a Failure may have besides its error. */
export function failed(attempt: Attempt, error: string, more: Json = {}): Report {
  return { to: "failures", body: { ...name(attempt), error: cut(error, MAX_ERROR), ...more } };
}

/** Reports whether a failure makes the task DEAD. */
export function isFatal(attempt: Attempt, permanent: boolean): boolean {
  const stopping = attempt.stopReason;
  if (stopping === "cancelled" || stopping === "lost") {
    return false;
  }
  if (stopping === "timed_out" || now() >= attempt.deadline) {
    return attempt.isLast || attempt.assignment.timeout_is_final === true; // the masters ignore a report after the timeout
  }
  return attempt.isLast || permanent;
}

/** The task goes to another worker, and no attempt is counted. */
export function released(attempt: Attempt, reason = "", detail = ""): Report {
  const why = reason ? { reason, detail: cut(detail, 1024) } : {};
  return { to: "releases", body: { ...name(attempt), ...why } };
}

function name({ assignment }: Attempt): Json {
  return { task: assignment.task, fence: assignment.fence };
}
