/** Calling a handler, on whichever thread or process it runs. */

import { CannotDecrypt, Parked, Permanent } from "../errors.js";
import { type Checked, isPending, listIssues } from "../schema.js";
import type { Task } from "../task.js";
import { decode, type Json } from "../values.js";
import { Io } from "../workflow/io.js";
import type { Attempt } from "./attempt.js";

export type AnyTask = Task<any, unknown>;

/** By handler: whether it has used durable waits. Watching for I/O is slow, so the others are spared after one attempt. */
const waiting = new WeakMap<object, boolean>();

/** Calls the handler, and returns its value. It throws Parked if the task has to wait: the handler then never continues. */
export function execute(task: AnyTask, input: unknown, attempt: Attempt): Promise<unknown> {
  const { handler } = task;
  const { steps, waits } = attempt.assignment;
  const io = waiting.get(handler) !== false || steps?.length || waits?.length ? new Io(() => attempt.workflow?.replay.poke()) : undefined;
  return new Promise((resolve, reject) => {
    let ended = false;
    const end = (settle: (outcome: unknown) => void, outcome: unknown): void => {
      if (!ended) {
        ended = true;
        attempt.running?.release?.();
        attempt.running = undefined;
        io?.close();
        if (io || attempt.workflow) {
          waiting.set(handler, Boolean(waiting.get(handler) || attempt.workflow?.waits));
        }
        settle(outcome);
      }
    };
    const fail = (error: unknown): void => {
      attempt.workflow!.replay.over = true;
      end(reject, error);
    };
    const suspend = (name: string, failure: Json): void => {
      const unfinished = attempt.workflow!.sagas.failure;
      if (unfinished) {
        fail(unfinished.error);
      } else if (!ended) {
        attempt.park = io || failure.restart ? failure : AGAIN;
        fail(new Parked(name));
      }
    };
    const drain = (error: unknown): unknown => (attempt.workflow ? attempt.workflow.drain().then(() => reject(error)) : reject(error));
    const conclude = (settle: (outcome: unknown) => void, outcome: unknown): void => {
      const flow = attempt.workflow;
      if (flow?.sagas.compensating) {
        void flow.finishSagas().then(() => conclude(settle, outcome));
      } else if (flow?.sagas.failure) {
        end(drain, flow.sagas.failure.error);
      } else {
        end(settle, outcome);
      }
    };
    attempt.running = { ending: { suspend, fail }, io };
    const call = async (): Promise<unknown> => task.handler(input, attempt);
    (io ? io.watch(call) : call()).then(
      (value) => conclude(resolve, value),
      (error) => conclude(drain, error),
    );
  });
}

/** Ends the attempt of a handler that waits for the first time, and whose I/O was not watched. */
const AGAIN = { snooze: true, retry_after: "0.001s", error: "runs again as a workflow" };

/**
 * Returns what the handler gets: a promise only if the schema is asynchronous. A payload that does not fit will not
 * do so the next time, but a schema that throws, or a key that is missing, may do better.
 */
export function inputOf(task: AnyTask, attempt: Attempt): unknown {
  const invalid = (why: string): Error => new Permanent(`read the payload of a task of kind ${attempt.kind}: ${why}`);
  let payload: unknown;
  try {
    const { data, type } = attempt.open(task.handling.keys);
    payload = decode(data, type);
  } catch (e) {
    throw e instanceof CannotDecrypt && e.reason === "unknown_key" ? e : invalid((e as Error).message);
  }
  if (!task.schema) {
    return payload;
  }
  const judge = (checked: Checked<unknown>): unknown => {
    if (checked.issues) {
      throw invalid(listIssues(checked.issues));
    }
    return checked.value;
  };
  const checked = task.schema["~standard"].validate(payload);
  return isPending(checked) ? checked.then(judge) : judge(checked);
}
