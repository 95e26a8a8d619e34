/** The parts of Attempt and Execution that a workflow uses. Those classes are built on it, and describe the members. */

import type { StopReason } from "../core/errors.js";
import type { Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import type { Call } from "../tasks/call.js";
import type { Try } from "./failed-steps.js";
import type { IoWatch } from "./io.js";
import type { Sealer } from "./sealer.js";

/** Asks the worker to suspend a task. */
export interface SuspendRequest {
  /** The waits to start and to cancel. */
  changes: { start: Json[]; cancel: Json[] };
  /** The size of the handler's payload and history. */
  bytes: number;
  /** Whether the handler may be kept, or hold its slot. */
  mayStay: boolean;
}

/** The worker's answer has `assignment`, `dropped` or `hold`. */
export interface SuspendAnswer {
  /** The handler was kept, and continues in this attempt. */
  assignment?: Json;
  /** The handler has to end. Unless it was kept, its report needs these fields in `suspend`. */
  dropped?: Json;
  /** Middleware has ended this second run, and would give another no more time. */
  outOfTime?: boolean;
  /** The attempt continues, for I/O that is expected to take so many seconds. */
  hold?: number;
}

/** A dropped handler has asked for something, or has returned. */
export interface LateRequest {
  task: number;
  fence: string;
  /** Seconds since it began to wait. */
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
export interface Owner {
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
  noteStepError(failed: Try, outer: string | undefined, error: unknown): void;
  stepFailed(step: string, error: unknown): void;
  write(text: string): void;
  writeError(text: string): void;
}
