/**
 * This module builds the errors for a replay that contradicts its history, for example by rejecting a request that an
 * earlier run has answered.
 */

import { Permanent } from "../core/errors.js";
import type { Json } from "../core/values.js";

export const ANSWERED = "REQUEST_ANSWERED";
export const REJECTED = "REQUEST_REJECTED";

const RESTORE = "restore the old code for this task";
const VALIDATE = `${RESTORE}, or decide in validate`;

/**
 * The error of an attempt whose code contradicts the history. Other workers may have other code, so they get to try the
 * task before it fails permanently.
 */
export class Disagreement extends Permanent {}

/**
 * Returns an error if a reply has another outcome than the recorded reply. Values and reasons are not compared, because
 * they may contain the current time.
 */
export function replyDisagreement(request: Json, reply: string, succeeded: string[]): Disagreement | undefined {
  if (request.outcome === ANSWERED && reply === REJECTED) {
    return describe(request, "was answered, but this replay rejects it", VALIDATE);
  }
  if (request.outcome === REJECTED && reply === ANSWERED) {
    return describe(request, "was rejected, but this replay answers it", remedyForRejection(succeeded));
  }
  return undefined;
}

/**
 * Returns the error for a restart that would deliver an answered request again. The request's steps would then run with
 * new keys.
 */
export function restartDisagreement(request: Json): Disagreement {
  return describe(request, "was answered, but this replay restarts before it", RESTORE);
}

/**
 * Returns the error for a replay that does not reject a request that an earlier run has rejected. Instead, the handler
 * tries to continue, for example with a new step, a wait or a restart.
 */
export function owedDisagreement(request: Json, succeeded: string[]): Disagreement {
  return describe(request, "was rejected, but this replay continues with it", remedyForRejection(succeeded));
}

/** Returns the error for a restart that would deliver a signal again, although steps have followed that signal. */
export function signalDisagreement(signal: Json, isCertain: boolean): Disagreement {
  return describe(signal, `${isCertain ? "was" : "may have been"} handled, but this replay restarts before it`, RESTORE, "signal");
}

/**
 * Returns the error for a cancelled task whose replay does not reach the recorded step `step`. The replay may then have
 * missed compensations, so the task's work may not be fully undone.
 */
export function unreachedDisagreement(step: string): Disagreement {
  const problem = `the task was cancelled, but this replay does not get to "${step}", and may lack compensations`;
  return new Disagreement(`${problem}: ${RESTORE} and retry it, or undo its work by hand`);
}

/**
 * Returns the error for a restart while another branch is working on a request. The restart's input would lack that
 * work.
 */
export function cutOffError({ name, index = 0 }: Json): Permanent {
  const problem = `another branch has begun to carry out request "${name}" number ${index + 1}, and has not answered it`;
  return new Permanent(`restart: ${problem}: wait for all branches before a restart`);
}

/**
 * Returns the error for a saga inside a step or a compensation. A cancelled task does not run a step, so the saga could
 * not compensate.
 */
export function sagaInStepError(step: string, compensation: boolean): Permanent {
  if (compensation) {
    return new Permanent(`a saga starts inside a compensation, in "${step}": call its steps there without a saga, and retry the task`);
  }
  const problem = `a saga starts inside step "${step}", where a cancellation could not undo it`;
  return new Permanent(`${problem}: start the saga outside the step, or in a child task, and retry the task`);
}

/** Returns the error for a compensation that is added inside a step. */
export function compensationInStepError(name: string, step: string): Permanent {
  const problem = `compensation "${name}" is added inside step "${step}", which a replay skips`;
  return new Permanent(`${problem}: add the compensation before or after the step, and retry the task`);
}

/**
 * Returns the warning for a restart with these pending requests, or undefined if no sender is waiting for an answer.
 */
export function describeAbandoned(requests: Json[]): string | undefined {
  const names = new Set(requests.filter((request) => request.request_id && !request.answered).map((request) => request.name));
  if (names.size === 0) {
    return undefined;
  }
  return `the handler restarts without answering the requests ${JSON.stringify([...names])} that it has received: wait for all branches before a restart`;
}

/**
 * Returns the advice for a replay that does not repeat a rejection. `succeeded` lists the steps that had failed before
 * the rejection, and have now succeeded. Such a step can lead even unchanged code past the rejection.
 */
function remedyForRejection(succeeded: string[]): string {
  if (succeeded.length === 0) {
    return `${VALIDATE}; if a failed step led to the rejection, give that step a retry policy`;
  }
  const names = succeeded.slice(-3).map((name) => `"${name}"`);
  return `step ${names.join(" or ")} had failed and has now succeeded, so give that step a retry policy; if the code has changed, ${VALIDATE}`;
}

function describe({ name, index = 0 }: Json, problem: string, remedy: string, noun = "request"): Disagreement {
  return new Disagreement(`${noun} "${name}" number ${index + 1} ${problem}: ${remedy}`);
}
