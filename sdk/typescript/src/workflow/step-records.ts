/** This module sends the outcome of a step to the masters, and decodes a recorded result. */

import { Permanent } from "../core/errors.js";
import { decodeContent, type Json } from "../core/values.js";
import type { Admission } from "./admission.js";
import type { Cancellation } from "./cancellation.js";
import { runningStep } from "./context.js";
import { keyOf, type ResultSource } from "./history.js";
import type { InnerSteps } from "./inner-steps.js";
import type { Leftovers } from "./leftovers.js";
import type { WorkflowAttempt } from "./protocols.js";
import type { Replay } from "./replay.js";
import type { Session } from "./session.js";
import type { Sagas } from "./unfinished-sagas.js";
import type { Durable } from "./wait.js";

/** @internal The members of `Workflow` that a step uses. They are documented in `Workflow`. */
export interface StepHost {
  readonly attempt: WorkflowAttempt;
  readonly session: Session;
  readonly replay: Replay;
  readonly admission: Admission;
  readonly cancellation: Cancellation;
  readonly leftovers: Leftovers;
  readonly sagas: Sagas;
  readonly markers: {
    failedAt(step: string): number | undefined;
    markFailure(compensation: string): Promise<void>;
    ofOwed(): string[];
    record(marker: Json): Promise<void>;
    start(name: string): Promise<void>;
  };
  readonly tries: Map<string, number>;
  innerSteps: Map<string, InnerSteps> | undefined;
  readonly permanent: Map<string, Json>;
  readonly cancelling: boolean;
  readonly draining: boolean;
  readonly stale: boolean;
  failed: number;
  catchUp(promise: Durable<any>, name: string, note: string): Promise<unknown>;
  checkType(kind: "STEP_RUN" | "STEP_CALL", names: string[]): Promise<void>;
  deliver(position: number, source?: ResultSource): Promise<Json>;
  wait(promise: Durable<any>, name: string, parks: Json[], checked?: Promise<void>): Promise<Json[]>;
}

/**
 * @internal Sends a step to the masters to be recorded. The returned `turn` resolves when the handler may see the
 * step's outcome. `isLate` is true for a late compensation and the steps inside it.
 *
 * The masters record the step of a cancelled task, but respond as if the attempt were lost. That response must not stop
 * the running steps of sagas, so this function first waits for those steps. It calls `endDeferral` beforehand, so that
 * the calling step does not wait for itself.
 */
export async function record(flow: StepHost, step: Json, endDeferral?: () => void, isLate = false): Promise<{ turn: Promise<void> }> {
  const { session, replay } = flow;
  const announcing = replay.over ? undefined : session.announceSaga();
  if (announcing) {
    await announcing.catch(() => undefined); // the step has had its effect, and must be recorded all the same
  }
  if (replay.over) {
    return { turn: new Promise(() => undefined) };
  }
  const { attempt, history } = session;
  const position = history.steps.length + history.recorded++;
  history.asked.add(keyOfOwn(step));
  flow.failed += step.error ? 1 : 0;
  replay.unconfirmed.add(position);
  try {
    const sealed = step.error ? step : (attempt.sealer?.seal(step) ?? step);
    const outcome = await attempt.request(history.countNewStep(sealed));
    if (session.sagaSteps.mayBeCancellation(outcome)) {
      if (runningStep()) {
        return { turn: replay.turn(position, isLate) }; // the enclosing step has to run to its end
      }
      endDeferral?.();
      replay.unconfirmed.delete(position); // the nested steps inside other running steps must still get their results
      await session.sagaSteps.outlast();
    }
    session.confirm(step.name, outcome);
    return { turn: replay.turn(position, isLate) };
  } finally {
    replay.unconfirmed.delete(position);
  }
}

/** @internal Returns the key of a result or a failed try that this run records. */
export function keyOfOwn({ name, index, error }: Json): string {
  return keyOf({ kind: error ? "STEP_FAILURE" : "STEP_RUN", name, index });
}

/** @internal Decodes the result of a recorded step. Throws `Permanent` if the result cannot be decoded. */
export function read({ name, result, content_type, key }: Json): unknown {
  try {
    return decodeContent({ data: result, type: content_type, key });
  } catch (e) {
    throw new Permanent(`read what step "${name}" has left: ${(e as Error).message}`);
  }
}
