/** The errors for a replay that contradicts what the sender of a request was told. */

import { Permanent } from "../core/errors.js";
import type { Json } from "../core/values.js";

export const ANSWERED = "REQUEST_ANSWERED";
export const REJECTED = "REQUEST_REJECTED";

const RESTORE = "restore the old code for this task";
const VALIDATE = `${RESTORE}, or decide in validate`;

/** Fails an attempt whose code contradicts the history. Other workers may have other code, so they try first. */
export class Disagreement extends Permanent {}

/** Compares a reply with the recorded outcome. Values and reasons may differ, because they may contain the time. */
export function replyDisagreement(request: Json, reply: string, succeeded: string[]): Disagreement | undefined {
  if (request.outcome === ANSWERED && reply === REJECTED) {
    return describe(request, "was answered, but this replay rejects it", VALIDATE);
  }
  if (request.outcome === REJECTED && reply === ANSWERED) {
    return describe(request, "was rejected, but this replay answers it", remedyForRejection(succeeded));
  }
  return undefined;
}

/** Describes a restart that would deliver an answered request again, whose steps would then have new keys. */
export function restartDisagreement(request: Json): Disagreement {
  return describe(request, "was answered, but this replay restarts before it", RESTORE);
}

/** Describes a run that cannot get to a recorded rejection without doing something new. */
export function owedDisagreement(request: Json, succeeded: string[]): Disagreement {
  return describe(request, "was rejected, but this replay continues with it", remedyForRejection(succeeded));
}

/** Describes a restart that would deliver a signal again, although steps have followed it. */
export function signalDisagreement(signal: Json, isCertain: boolean): Disagreement {
  return describe(signal, `${isCertain ? "was" : "may have been"} handled, but this replay restarts before it`, RESTORE, "signal");
}

/** Describes a cancelled task whose replay needs something new before it has found all compensations. */
export function unreachedDisagreement(step: string): Disagreement {
  const problem = `the task was cancelled, but this replay does not get to "${step}", and may lack compensations`;
  return new Disagreement(`${problem}: ${RESTORE} and retry it, or undo its work by hand`);
}

/** Describes a restart whose input would lack what another branch is doing for a request. */
export function cutOffError({ name, index = 0 }: Json): Permanent {
  const problem = `another branch has begun to carry out request "${name}" number ${index + 1}, and has not answered it`;
  return new Permanent(`restart: ${problem}: wait for all branches before a restart`);
}

/** Returns the warning for a restart while the handler has these requests in hand. */
export function describeAbandoned(requests: Json[]): string | undefined {
  const names = new Set(requests.filter((request) => request.request_id && !request.answered).map((request) => request.name));
  if (names.size === 0) {
    return undefined;
  }
  return `the handler restarts without answering the requests ${JSON.stringify([...names])} that it has received: wait for all branches before a restart`;
}

/** `succeeded` has the steps that had failed before a rejection, and have a result now. Unchanged code gets here through them. */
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
