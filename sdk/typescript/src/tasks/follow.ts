/** Streams a task's state changes, progress and live output. */

import type { Readable } from "node:stream";

import { boolean, requireOptions, type Shape } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import { NoMaster, Refused } from "../core/errors.js";
import { onAbort, pause } from "../core/pause.js";
import type { ProgressRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { fill } from "../transport/blobs.js";
import type { Masters } from "../transport/masters.js";
import { REQUEST, type RequestOptions } from "../transport/timeouts.js";
import { type TaskInfo, toInfo } from "./info.js";
import { type Output, OutputCursor } from "./output.js";

/** Following fails after this many consecutive streams have closed without a message. */
const MAX_SILENT_STREAMS = 20;

/** The options for following a task. `timeout` bounds each search for a master, and `signal` aborts the iteration. */
export interface FollowOptions extends RequestOptions {
  /** Whether to include the task's output. If false, only state changes and progress are yielded. Default: true. */
  output?: boolean | undefined;
  /**
   * Whether to wait until the task finishes. If false, only the current state and output are yielded. Default: true.
   */
  wait?: boolean | undefined;
}

const FOLLOW: Shape<FollowOptions> = { ...REQUEST, output: boolean, wait: boolean };

/** One update about a task that is being followed. */
export interface Update<Result = unknown> {
  /** The task's record. It is set in the first update, for each attempt, and when the task finishes. */
  task: TaskInfo<Result> | undefined;
  /** The output that the task has written since the previous update. */
  output: Output[];
  /** The progress that the handler has reported, if this update has any. */
  progress: ProgressRecord | undefined;
  /** True if the task has finished, which makes this update the last. */
  done: boolean;
}

/** @internal Yields updates until the task finishes. After a lost connection, the stream resumes on any master. */
export async function* follow<Result>(
  masters: Masters,
  id: number,
  keys: Keys | undefined,
  options: FollowOptions,
): AsyncGenerator<Update<Result>, void, void> {
  requireOptions("follow()", options, FOLLOW);
  const { output = true, wait = true, timeout, signal } = options;
  const cursor = new OutputCursor();
  let resumed = false;
  for (let silent = 0; silent < MAX_SILENT_STREAMS; silent++) {
    const query = `fence=${cursor.fence}&offset=${cursor.offset}&resumed=${resumed}&no_output=${!output}&once=${!wait}`;
    const limit = masters.limit({ timeout, signal });
    const { stream, at } = await masters.call("GET", `/v1/tasks/${id}:follow?${query}`, undefined, { limit, streams: true });
    const waiting = masters.attend(at);
    const undo = [signal, waiting?.left].map((one) => onAbort(one, () => stream?.destroy()));
    try {
      for await (const { result, error } of readMessages(stream)) {
        waiting?.heard();
        if (error) {
          const refusal = new Refused(error.status ?? 503, error);
          if (refusal.status < 500 && refusal.reason !== "TOKEN_EXPIRED") {
            throw refusal;
          }
          break;
        }
        [resumed, silent] = [true, 0];
        const { task, progress, done = false } = result;
        if (task?.result_blob) {
          await fill(masters, id, task, "result", { timeout, signal });
        }
        const pieces = ((result.output ?? []) as Json[]).map((chunk) => cursor.pass(chunk));
        yield { task: task && toInfo(task, keys), output: pieces, progress: progress && toRecord("Progress", progress), done };
        if (done) {
          return;
        }
      }
    } finally {
      undo.forEach((one) => one());
      waiting?.end(false);
      stream?.destroy();
    }
    signal?.throwIfAborted();
    if (!wait && resumed) {
      return;
    }
    masters.leave(at);
    await pause(0.05 * (silent + 1), signal);
  }
  throw new NoMaster(`no master keeps the stream of task ${id} open`);
}

/** Yields the parsed JSON lines of a stream until the stream closes or fails. */
async function* readMessages(stream: Readable | undefined): AsyncGenerator<Json, void, void> {
  let rest = "";
  try {
    for await (const text of stream?.setEncoding("utf8") ?? []) {
      const lines = (rest + text).split("\n");
      rest = lines.pop()!;
      yield* lines.filter((line) => line.trim()).map((line) => JSON.parse(line));
    }
  } catch (e) {
    if (e instanceof SyntaxError) {
      throw e;
    }
  }
}
