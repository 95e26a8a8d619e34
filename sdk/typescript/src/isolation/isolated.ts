/** Runs isolated handlers, one at a time, inside an isolate's thread or process. isolate.ts is the worker's side. */

import { AsyncLocalStorage } from "node:async_hooks";

import { describe } from "../core/describe.js";
import { Permanent, type StopReason } from "../core/errors.js";
import { now } from "../core/pause.js";
import { shared } from "../core/shared.js";
import { encodeResult, type Json } from "../core/values.js";
import { Attempt, type Host } from "../handler/attempt.js";
import { type AnyTask, execute, inputOf } from "../handler/execute.js";
import type { LateRequest } from "../workflow/protocols.js";
import { flatten, type FlatError } from "./flat-error.js";
import { Relay, type Relayed } from "./output-relay.js";

/** A message from the worker. */
export type ToIsolate =
  | { run: Json; cluster: string; level: number; watchesIo: boolean }
  | { stop: StopReason }
  | { recorded: number; outcome: string }
  | { credit: number; fence: string }
  | { exit: true };

/**
 * A message to the worker. `fence` identifies the handler's run by the fence of its first attempt. Each message needs
 * the fence, because a timer of a finished handler may still send messages.
 */
export type FromIsolate = { fence: string } & (
  | { progress: Json; message: string }
  | Relayed
  | { record: Json; number: number }
  | { late: LateRequest; cluster: string }
  | { log: string }
  | { step: string; error: FlatError }
  | { running: boolean; name: string }
  | { admit: boolean; number: number }
  | { sagaStepEnded: true }
  | { taskWaits: number }
  | { stray: string }
  | { started: true; error?: FlatError }
  | Finished
);

/** The outcome of a handler, which the isolate sends to the worker. */
export interface Finished {
  finished: true;
  /** The handler's result, as JSON in base64. */
  result?: string | undefined;
  error?: FlatError;
  /** The step that has caused the error, and the seconds since that step started. */
  culprit?: { name: string; elapsed: number } | undefined;
  park?: Json | undefined;
  compensated?: boolean;
  signals?: Json[] | undefined;
  /** The reason why output was dropped, although the task requires complete output. */
  outputFailure?: string;
  /** True if the isolate could not load the task's definition, and therefore must not be reused. */
  broken?: boolean;
}

/** The channel to the worker. */
export interface Port {
  send(message: FromIsolate): void;
  receive(listener: (message: ToIsolate) => void): void;
}

/** Imports a module with `load`, and then runs the module's handlers as the worker requests. */
export function serve(port: Port, module: string, load: (url: string) => Promise<unknown>): void {
  const tasks = new Map<string, AnyTask>();
  const loaded = new Promise<void>((resolve, reject) => {
    shared.isolate = { tasks, loaded: resolve };
    load(module).then(() => resolve(), reject);
  });
  const recording = new Map<number, (outcome: string) => void>();
  let lastNumber = 0;
  let currentAttempt: Attempt | undefined;
  let currentFence = "";
  let currentRelay: Relay | undefined;

  const createHost = (fence: string, { cluster, level, watchesIo }: Extract<ToIsolate, { run: Json }>, relay: Relay): Host => ({
    cluster,
    level,
    watchesIo: () => watchesIo,
    late: (late) => port.send({ fence, late, cluster }),
    log: (log) => port.send({ fence, log }),
    stepFailed: (_, step, error) => port.send({ fence, step, error: flatten(error) }),
    noteStep: (name, running) => port.send({ fence, running, name }),
    admitStep: (admit) =>
      new Promise((resolve) => {
        recording.set(++lastNumber, () => resolve());
        port.send({ fence, admit, number: lastNumber });
      }),
    endSagaStep: () => port.send({ fence, sagaStepEnded: true }),
    countTaskWaits: (taskWaits) => port.send({ fence, taskWaits }),
    record: (record) =>
      new Promise((resolve) => {
        recording.set(++lastNumber, resolve);
        port.send({ fence, record, number: lastNumber });
      }),
    teller: {
      progress: (progress, message) => port.send({ fence, progress, message }),
      write: (data, stderr) => relay.write(data, stderr),
    },
  });

  const find = async (kind: string): Promise<AnyTask> => {
    await loaded;
    return tasks.get(kind) ?? Promise.reject(new Error(`importing ${module} defines no isolated task of the kind "${kind}"`));
  };

  const origin = new AsyncLocalStorage<Origin>();
  catchStrayErrors(origin, port);
  loaded.then(
    () => port.send({ fence: "none", started: true }),
    (cause) => port.send({ fence: "none", started: true, error: flatten(new Error(`cannot import ${module}`, { cause })) }),
  );
  port.receive((message) => {
    if ("run" in message) {
      const fence: string = (currentFence = message.run.fence);
      const relay = (currentRelay = new Relay(message.run.complete_output === true, (output) => port.send({ fence, ...output })));
      currentAttempt = new Attempt(message.run, createHost(fence, message, relay));
      currentAttempt.output = relay.buffer;
      const own = { fence, task: currentAttempt.task, kind: currentAttempt.kind, finished: false };
      void origin.run(own, run, find(currentAttempt.kind), currentAttempt).then(async (finished) => {
        own.finished = true;
        await relay.close();
        port.send({ fence, ...finished, outputFailure: relay.buffer.failure });
      });
    } else if ("stop" in message) {
      currentAttempt?.stop(message.stop);
    } else if ("credit" in message) {
      if (message.fence === currentFence) {
        currentRelay?.grant(message.credit);
      }
    } else if ("recorded" in message) {
      recording.get(message.recorded)?.(message.outcome);
      recording.delete(message.recorded);
    } else {
      process.exit(0);
    }
  });
}

/** The attempt that has created an async resource, such as a timer or a promise. */
interface Origin {
  fence: string;
  task: number;
  kind: string;
  finished: boolean;
}

/**
 * Reports the uncaught errors of finished attempts to the worker, so that they do not fail the current attempt. Any
 * other uncaught error terminates the isolate.
 */
function catchStrayErrors(origin: AsyncLocalStorage<Origin>, port: Port): void {
  const caught = (error: unknown): void => {
    const from = origin.getStore();
    if (from?.finished) {
      const stray = `task ${from.task} (${from.kind}) has thrown after its handler had finished; is an await missing? ${describe(error)}`;
      port.send({ fence: from.fence, stray });
    } else if (process.listenerCount("uncaughtException") === 1) {
      process.off("uncaughtException", caught);
      process.nextTick(() => {
        throw error;
      });
    }
  };
  process.on("uncaughtException", caught);
}

async function run(found: Promise<AnyTask>, attempt: Attempt): Promise<Finished> {
  let task: AnyTask | undefined;
  let value: unknown;
  try {
    task = await found;
    const handle = async (): Promise<unknown> => execute(task!, await inputOf(task!, attempt), attempt);
    value = await (shared.tracing ? shared.tracing.under(attempt.assignment, handle) : handle());
    attempt.checkUninterrupted();
  } catch (e) {
    const failed = attempt.failedSteps?.culprit(e);
    const culprit = failed && { name: failed.name, elapsed: now() - failed.began };
    return { finished: true, error: flatten(e), culprit, park: attempt.park, compensated: attempt.compensated, broken: !task };
  } finally {
    attempt.finish();
  }
  try {
    return { finished: true, result: encodeResult(value, `the result of ${attempt.kind}`), signals: attempt.signals };
  } catch (e) {
    return { finished: true, error: flatten(new Permanent(`the result cannot be sent: ${(e as Error).message}`)) };
  }
}
