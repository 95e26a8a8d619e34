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
export function replyDisagreement(request: Json, reply: string): Disagreement | undefined {
  if (request.outcome === ANSWERED && reply === REJECTED) {
    return describe(request, "was answered, but this replay rejects it", VALIDATE);
  }
  if (request.outcome === REJECTED && reply === ANSWERED) {
    // Unchanged code can get here too, because a replay runs a failed step again unless its failure is recorded.
    const remedy = `${VALIDATE}; if a failed step led to the rejection, give that step a retry policy`;
    return describe(request, "was rejected, but this replay answers it", remedy);
  }
  return undefined;
}

/** Describes a restart that would deliver an answered request again, whose steps would then have new keys. */
export function restartDisagreement(request: Json): Disagreement {
  return describe(request, "was answered, but this replay restarts before it", RESTORE);
}

/** Describes a rejection that a replay test has not repeated. It runs no step, so it cannot reach an answer behind a new one. */
export function unrepliedDisagreement(requests: Json[]): Disagreement | undefined {
  const owed = requests.find((request) => request.outcome_binding && request.outcome === REJECTED);
  return owed && describe(owed, "was rejected, but this replay continues with it", VALIDATE);
}

/** Returns the warning for a restart while the handler has these requests in hand. */
export function describeAbandoned(requests: Json[]): string | undefined {
  const names = new Set(requests.filter((request) => request.request_id && !request.answered).map((request) => request.name));
  if (names.size === 0) {
    return undefined;
  }
  return `the handler restarts without answering the requests ${JSON.stringify([...names])} that it has received: wait for all branches before a restart`;
}

function describe({ name, index = 0 }: Json, problem: string, remedy: string): Disagreement {
  return new Disagreement(`request "${name}" number ${index + 1} ${problem}: ${remedy}`);
}
