/**
 * This module declares the members of `Attempt` and `Execution` that a workflow uses. Those classes are in a higher
 * layer, so a workflow cannot import them. The members are documented in the classes.
 */

import type { StopReason } from "../core/errors.js";
import type { Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import type { Call } from "../tasks/call.js";
import type { Try } from "./failed-steps.js";
import type { IoWatch } from "./io.js";
import type { Sealer } from "./sealer.js";

/** A workflow's request to its worker to suspend the task. */
export interface SuspendRequest {
  /** The waits to start and to cancel. */
  changes: { start: Json[]; cancel: Json[] };
  /** The size of the handler's payload and history, in bytes. */
  bytes: number;
  /** Whether the worker may keep the handler in memory, or let the handler hold its slot. */
  mayStay: boolean;
}

/** The worker's response to a `SuspendRequest`. One of `assignment`, `dropped` and `hold` is set. */
export interface SuspendAnswer {
  /**
   * The assignment of the next attempt. It is set if the handler has stayed in memory during the wait, and now
   * continues in that attempt.
   */
  assignment?: Json;
  /**
   * Is set if the worker abandons the handler, which then has to end and is replayed later. The attempt's report must
   * include these fields in `suspend`, unless the worker had first kept the handler in memory.
   */
  dropped?: Json;
  /**
   * Whether middleware has cut short a second run, which is a replay that gives the handler's I/O more time. Trying
   * again is pointless, because the middleware would end the next run just as early.
   */
  outOfTime?: boolean;
  /**
   * Is set if the attempt keeps its slot to wait for the handler's I/O. The value is the I/O's expected duration in
   * seconds.
   */
  hold?: number;
}

/**
 * Tells the worker that a handler was still working when the worker abandoned it at a wait. The handler has since
 * requested a step or a wait, or has returned.
 */
export interface LateRequest {
  task: number;
  fence: string;
  /** The seconds that have passed since the handler began to wait. */
  delay: number;
}

/** @internal One run of a handler. */
export interface Run {
  readonly settled: boolean;
  readonly io: IoWatch | undefined;
  readonly sagaIo: IoWatch;
  suspend(name: string, failure: Json): void;
  fail(error: unknown): void;
  endCompensated(): void;
  expectStep(): void;
  expectWaits(): void;
  leave(): boolean;
}

/** @internal The attempt in which a workflow runs. */
export interface WorkflowAttempt {
  readonly assignment: Json;
  readonly task: number;
  readonly kind: string;
  readonly queue: string;
  readonly began: number;
  readonly deadline: number;
  follow(assignment: Json): void;

  readonly running: Run | undefined;
  readonly finished: boolean;
  readonly stopping: StopReason | undefined;
  readonly stopReason: StopReason | undefined;
  readonly signal: AbortSignal;
  stop(why: StopReason): void;

  readonly keys: Keys | undefined;
  readonly sealer: Sealer | undefined;
  callSpec(call: Call<unknown>): Json;
  openCall(done: Json, call: Call<unknown>): Json;

  readonly host: { late(request: LateRequest): void; log(text: string): void; skipsStep?(name: string): void };
  signals: Json[] | undefined;
  request(request: Json): Promise<string>;
  noteStep(name: string, running: boolean): void;
  admitStep(inSaga: boolean): Promise<void> | undefined;
  endSagaStep(): void;
  applyRetryRules(error: unknown): unknown;
  noteStepError(failed: Try, outer: string | undefined, error: unknown): void;
  stepFailed(step: string, error: unknown): void;
  write(text: string): void;
  writeError(text: string): void;
}
