/** What a workflow asks of the masters, and the limits that it checks beforehand. */

import { Permanent, Stopped, TaskraftError } from "../errors.js";
import { WORKFLOWS } from "../feature.js";
import type { Json } from "../values.js";
import type { Attempt } from "../worker/attempt.js";
import { History, keyOf, type Match } from "./history.js";

const MAX_STARTS = 1000; // waits in one request
const MAX_START_BYTES = 768 << 10;
const MAX_REPORTED_BYTES = 192 << 10; // of the waits in a report, which shares its request with others
const YEAR = 365 * 86400;

/** The hosts whose cluster is known to have feature level 4. A level is never lowered. */
const current = new WeakSet<object>();

/** The requests of one attempt. */
export class Session {
  readonly history: History;
  #flushing: Promise<void> | undefined;

  constructor(readonly attempt: Attempt) {
    this.history = new History(attempt.assignment);
  }

  /** Makes one of the requests in worker/requests.ts. */
  async ask(request: Json): Promise<Json> {
    const { task, fence } = this.attempt.assignment;
    const said: Json = JSON.parse(await this.attempt.host.record({ task, fence, ...request }));
    if (said.refused) {
      throw new (said.permanent ? Permanent : TaskraftError)(said.refused);
    }
    return said;
  }

  /** Whether an earlier call of hasWorkflows has returned true. */
  get knowsWorkflows(): boolean {
    return current.has(this.attempt.host);
  }

  async hasWorkflows(): Promise<boolean> {
    const { host } = this.attempt;
    if (!current.has(host) && (await this.ask({ ask: "level" })).level >= WORKFLOWS) {
      current.add(host);
    }
    return current.has(host);
  }

  /** Fails permanently if the cluster lacks a feature. */
  async needWorkflows(feature: string): Promise<void> {
    if (!(await this.hasWorkflows())) {
      throw new Permanent(`${feature} needs feature level ${WORKFLOWS}: upgrade the masters and run taskraft cluster finalize`);
    }
  }

  /** Rejects a duration that the masters would reject. */
  async checkWait(name: string, seconds: number): Promise<void> {
    if (seconds > 100 * YEAR) {
      throw new Permanent(`wait "${name}" lasts ${Math.round(seconds / 86400)} days, want at most 100 years`);
    }
    if (seconds > YEAR) {
      await this.needWorkflows("a wait of more than a year");
    }
  }

  /** Makes room for more steps or waits, before any of them has an effect. */
  async reserve(name: string, count: number): Promise<void> {
    const { history } = this;
    const fits = (steps: number, mebibytes: number): boolean => history.count + count <= steps && history.size < mebibytes << 20;
    if (count > 0 && !fits(1000, 1)) {
      const [steps, mebibytes] = (await this.hasWorkflows()) ? [20_000, 2] : [1000, 1];
      if (!fits(steps, mebibytes)) {
        throw new Permanent(`step "${name}" was not started: a task can have ${steps} steps and ${mebibytes} MiB of results; continue with a restart`);
      }
    }
    history.count += count;
  }

  /** Throws what the masters' answer to a step means, unless it is recorded. */
  confirm(name: string, answer: string): void {
    switch (answer) {
      case "STEP_RECORDED":
        return;
      case "STEP_VOID":
        this.attempt.stop("lost");
        throw new Stopped(this.attempt.stopping!);
      case "STEP_FULL":
        throw new Permanent("the task has reached its limit on the number or size of steps");
      case "STEP_OTHER":
        throw new Permanent(`step "${name}" is recorded with another result`);
      default:
        throw new TaskraftError(`step "${name}" is not recorded: ${answer}`);
    }
  }

  /** Starts waits while the attempt continues, if the feature level allows it. */
  flush(): Promise<void> | undefined {
    if (this.history.starts.size > 0) {
      this.#flushing ??= this.#flush().finally(() => (this.#flushing = undefined));
    }
    return this.#flushing;
  }

  async #flush(): Promise<void> {
    const { starts, open } = this.history;
    while ((await this.hasWorkflows()) && starts.size > 0) {
      const start = fitting(starts, MAX_START_BYTES);
      const move = (from: Map<string, Json>, to: Map<string, Json>): void => start.forEach((park) => from.delete(keyOf(park)) && to.set(keyOf(park), park));
      move(starts, open);
      try {
        const { outcome, deferred } = await this.ask({ ask: "waits", start });
        this.confirm("", outcome);
        if (deferred) {
          // The masters have no room for more child tasks, so a later attempt starts them.
          starts.forEach((park, key) => park.call && starts.delete(key) && open.set(key, park));
        }
      } catch (e) {
        move(open, starts); // sending them again does no harm
        throw e;
      }
    }
  }

  /** Returns the fields of the report that suspends the task. */
  async suspension(signals: readonly Match[], racing: boolean): Promise<Json> {
    const { history } = this;
    await this.#flushing;
    if (fitting(history.starts, MAX_REPORTED_BYTES).length < history.starts.size) {
      await this.flush();
    }
    history.awaitSignals(signals); // a wait that gets a new timer is started together with its cancel
    const start = [...history.starts.values()];
    const [first] = start;
    const plain = first && first.kind !== "STEP_BACKOFF" && !first.index && !first.group && !first.no_inherit;
    if (plain && start.length === 1 && history.open.size + history.cancels.length === 0) {
      return { park: first };
    }
    if (!plain || racing) {
      await this.needWorkflows(racing ? "a race between waits" : "waiting for a second signal of one name");
    } else if (!(await this.hasWorkflows())) {
      this.attempt.write(`several waits at once need feature level ${WORKFLOWS}: they take turns, in order\n`);
      return { park: first };
    }
    return { suspend: { start, cancel: history.cancels } };
  }
}

/** Returns the waits that fit into one request. */
function fitting(parks: Map<string, Json>, bytes: number): Json[] {
  const fit: Json[] = [];
  for (const park of parks.values()) {
    bytes -= JSON.stringify(park).length;
    if (fit.length === MAX_STARTS || (fit.length > 0 && bytes < 0)) {
      break;
    }
    fit.push(park);
  }
  return fit;
}
