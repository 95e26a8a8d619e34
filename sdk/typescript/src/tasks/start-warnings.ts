/** Warnings about a task's start time, for the calls whose HTTP response has only the task, and for the outbox. */

import { parseSeconds } from "../core/durations.js";
import { warn } from "../core/log.js";
import type { Json } from "../core/values.js";

/** Warns of a task for the outbox that expires before it is due. The masters' warning would reach only the relay. */
export function warnOfEarlyExpiry({ kind, delay, runAt, atLatest, expiresIn }: Json): void {
  const wait = runAt ? (Date.parse(runAt) - Date.now()) / 1000 : parseSeconds(delay);
  if (Math.min(wait, parseSeconds(atLatest) || Infinity) >= parseSeconds(expiresIn)) {
    warn(`a task of kind ${kind} expires before it is due, and will not run: expiresIn counts from the submit, so add the delay to it`);
  }
}

/** Warns of an updated task that expires, or reaches its deadline, before its start time. */
export function warnOfPostponement({ state, attempts = 0, spec, eligible_time, expire_time, deadline_time }: Json): void {
  const due = Date.parse(eligible_time);
  const expires = attempts === 0 && Date.parse(expire_time) <= due;
  if (state === "SCHEDULED" && (expires || Date.parse(deadline_time) <= due)) {
    warn(`a task of kind ${spec?.kind} reaches its expiresIn or deadline before it is due, and will not run: cancel it, and submit a new one`);
  }
}

/** Warns of a retry that has started a task before it was due. It takes the task's records from before and after the retry. */
export function warnOfEarlyStart(before: Json, after: Json): void {
  if (!before.attempts && Date.parse(before.eligible_time) > Date.parse(after.eligible_time)) {
    const remedy = "to keep the original start time, use retry({ changes: { keepStart: true } })";
    warn(`a retry has started a task of kind ${before.spec?.kind} before it was due: ${remedy}`);
  }
}
