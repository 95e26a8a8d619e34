/**
 * This module checks that a restart neither loses nor repeats work. The restart's input is already fixed, so the check
 * does not wait for other branches.
 */

import type { Json } from "../core/values.js";
import { countReceived, type History, isSignal, keyOf } from "./history.js";
import type { Replay } from "./replay.js";
import { cutOffError, describeAbandoned, type Disagreement, owedDisagreement, restartDisagreement, signalDisagreement } from "./replay-errors.js";
import type { Session } from "./session.js";
import { never } from "./wait.js";

/**
 * Evidence that an earlier run has continued past the point of the restart. If `isBinding` is false, it causes only a
 * warning.
 */
interface Finding {
  error: Disagreement;
  isBinding: boolean;
}

/**
 * @internal Resolves if the handler may restart, and otherwise fails the attempt. `cutOff` is the result of
 * `PendingRequests.findInProgress` at the time when the handler requested the restart.
 */
export async function checkRestart(session: Session, replay: Replay, cutOff: Json | undefined): Promise<void> {
  const findings = findDisagreements(session, replay.signals.leftBehind());
  const finding = findings.find(({ isBinding }) => isBinding) ?? findings[0];
  if (finding) {
    await session.disagree(finding.error, finding.isBinding);
  }
  if (cutOff) {
    session.fail(cutOffError(cutOff));
    return never();
  }
  const warning = describeAbandoned([...session.requests.unreplied.keys()]);
  if (warning) {
    session.warn(warning);
  }
}

function findDisagreements(session: Session, left: Json[]): Finding[] {
  const { owed, unreplied } = session.requests;
  const answered = [...[...unreplied.keys()].filter((request) => request.outcome_binding), ...left.filter((signal) => signal.answered)];
  const plain = left.filter((signal) => !signal.answered);
  return [
    ...[...owed].map((request) => ({ error: owedDisagreement(request, session.reruns.succeeded), isBinding: true })),
    ...answered.map((request) => ({ error: restartDisagreement(request), isBinding: Boolean(request.outcome_binding) })),
    ...(plain.length > 0 ? findHandledSignal(session, plain) : []),
  ];
}

/**
 * Looks for a signal that a restart would cause to be handled twice. `left` has the signals that this run has not
 * received, which the restart delivers again. A signal is suspect if the history has a step or a child task after it
 * that this run has not reached. An earlier run has then probably handled the signal.
 */
function findHandledSignal({ history }: Session, left: Json[]): Finding[] {
  const end = lastUnreachedWork(history);
  const suspects = left.filter((signal) => history.positions.get(keyOf(signal))! < end);
  if (!suspects[0]) {
    return [];
  }
  const received = countReceived(history.steps, [...history.open.values()]);
  const certain = suspects.find(({ name, index = 0 }) => index < (received.get(name) ?? 0));
  if (certain) {
    return [{ error: signalDisagreement(certain, true), isBinding: true }];
  }
  // If this run has reached later work, new code may merely have removed a step, so the finding is only a warning.
  const lastReached = history.steps.findLastIndex((step) => !isSignal(step) && history.asked.has(keyOf(step)));
  return [{ error: signalDisagreement(suspects[0], false), isBinding: end > lastReached }];
}

/** Returns the position of the last step or child task that this run has not requested, or -1 if there is none. */
function lastUnreachedWork(history: History): number {
  const isUnreached = (step: Json): boolean => ["STEP_RUN", "STEP_FAILURE", "STEP_CALL"].includes(step.kind) && history.expects(step);
  return [...history.open.values()].some(isUnreached) ? history.steps.length : history.steps.findLastIndex(isUnreached);
}
