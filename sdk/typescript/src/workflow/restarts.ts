/** Checking that a restart loses no work, and repeats none. Its input is fixed, so no other branch is waited for. */

import type { Json } from "../core/values.js";
import { countReceived, type History, isSignal, keyOf } from "./history.js";
import type { Replay } from "./replay.js";
import { cutOffError, describeAbandoned, type Disagreement, owedDisagreement, restartDisagreement, signalDisagreement } from "./replay-errors.js";
import type { Session } from "./session.js";
import { never } from "./wait.js";

/** A sign that an earlier run has gone further. */
interface Finding {
  error: Disagreement;
  isBinding: boolean;
}

/** @internal Resolves if the handler may restart. `cutOff` is what RequestsInHand returned when the handler asked for the restart. */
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

/** Looks for a signal that would be carried over, although work that this run has not reached follows it. */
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
  // If this run has reached later work, its code may only have removed a step.
  const lastReached = history.steps.findLastIndex((step) => !isSignal(step) && history.asked.has(keyOf(step)));
  return [{ error: signalDisagreement(suspects[0], false), isBinding: end > lastReached }];
}

/** Returns the position of the last step or child task that this run has not asked for, or -1. */
function lastUnreachedWork(history: History): number {
  const isUnreached = (step: Json): boolean => ["STEP_RUN", "STEP_FAILURE", "STEP_CALL"].includes(step.kind) && history.expects(step);
  return [...history.open.values()].some(isUnreached) ? history.steps.length : history.steps.findLastIndex(isUnreached);
}
