/** The life of tasks in inline mode: a small model of the masters, whose clock jumps instead of waiting. */

import { Refused, TaskraftError } from "../errors.js";
import { WORKFLOWS } from "../feature.js";
import type { Json } from "../values.js";
import { hasEnded } from "../watcher.js";
import { Attempt } from "../worker/attempt.js";
import type { AnyTask } from "../worker/execute.js";
import type { Report } from "../worker/report.js";
import type { Runner } from "../worker/runner.js";
import { Clock, InlineTask } from "./inline-task.js";

const MAX_ATTEMPTS = 3; // the masters' default
const MAX_SNOOZES = 100; // with releases
const MAX_RUNS = 10_000; // of one task: without time, a workflow that loops would never return

/** @internal */
export class InlineCluster {
  readonly #tasks: InlineTask[] = [];
  readonly #clock = new Clock();
  #fence = 0;

  constructor(
    readonly handlers: ReadonlyMap<string, AnyTask>,
    readonly runner: Runner,
  ) {}

  get records(): Json[] {
    return this.#tasks.map(({ record }) => record);
  }

  record(id: number): Json {
    return this.#task(id).record;
  }

  /** Adds a task, and runs it until it has finished or waits for a signal. */
  async submit(spec: Json, follows?: number): Promise<number> {
    const task = this.#add(spec, { follows });
    await this.#run(task);
    return task.record.id;
  }

  async signal(id: number, { name, payload, contentType }: Json): Promise<void> {
    const task = this.#task(id);
    task.signal(name, { result: payload, content_type: contentType });
    await this.#run(task);
  }

  /** false: it had finished already. */
  async cancel(id: number, reason: string): Promise<boolean> {
    const task = this.#task(id);
    if (hasEnded(task.record)) {
      return false;
    }
    task.attempt?.stop("cancelled");
    await this.#finish(task, { state: "CANCELLED", reason });
    return true;
  }

  /** Waits for a task. That lets time pass, so the timeouts of signals expire. */
  async finished(id: number): Promise<Json> {
    const task = this.#task(id);
    for (;;) {
      const [next] = this.#family(task).filter((one) => !one.busy && one.timer).sort((a, b) => a.timer!.due - b.timer!.due);
      if (!next) {
        break;
      }
      next.expire();
      await this.#run(next);
    }
    const unhandled = this.#family(task).find(({ record }) => !hasEnded(record) && !this.handlers.has(record.spec.kind));
    if (unhandled) {
      const { kind } = unhandled.record.spec;
      throw new TaskraftError(`task ${id} cannot finish, because inline mode has no handler for the kind "${kind}"`);
    }
    return task.finished;
  }

  /** Returns a task and the child tasks that it waits for, at any depth. */
  #family(task: InlineTask): InlineTask[] {
    return [task, ...task.children.flatMap((id) => this.#family(this.#task(id)))];
  }

  #task(id: number): InlineTask {
    const task = this.#tasks[id - 1];
    if (!task) {
      throw new Refused(404, { reason: "TASK_NOT_FOUND", detail: `there is no task ${id}` });
    }
    return task;
  }

  #add(spec: Json, more: Json): InlineTask {
    const task = new InlineTask(spec, { ...more, id: this.#tasks.length + 1 }, this.#clock);
    this.#tasks.push(task);
    return task;
  }

  /** Runs a task and its child tasks as far as they get without a signal. */
  async #run(task: InlineTask): Promise<void> {
    const { record } = task;
    const handler = this.handlers.get(record.spec.kind);
    if (task.busy || !handler) {
      return;
    }
    task.busy = true;
    while (!hasEnded(record)) {
      if (task.unstarted.length > 0) {
        await this.#run(this.#task(task.unstarted.shift()!));
      } else if (task.woken) {
        await this.#attempt(task, handler);
      } else if (task.onlySleeps) {
        task.expire();
      } else {
        break;
      }
    }
    task.busy = false;
  }

  async #attempt(task: InlineTask, handler: AnyTask): Promise<void> {
    const record = async (sent: Json): Promise<string> => (sent.ask ? JSON.stringify(this.#answer(task, sent)) : task.keep(sent));
    task.attempt = new Attempt(task.assign(++this.#fence), { cluster: "", record });
    const report = await this.runner.run(handler, task.attempt, "inline");
    task.attempt = undefined;
    if (!hasEnded(task.record)) {
      task.record.state = "READY";
      await this.#apply(task, report);
    }
  }

  /** Answers a request of a workflow. */
  #answer(task: InlineTask, { ask, start }: Json): Json {
    if (ask === "waits") {
      this.#start(task, start);
      return { outcome: "STEP_RECORDED" };
    }
    if (ask === "inputs") {
      const { follows, spec } = task.record;
      const inputs = ((follows ? [follows] : (spec.after ?? [])) as string[]).map((id) => this.record(Number(id)));
      return { inputs: inputs.map((input) => ({ ...input.spec, ...input })) };
    }
    return { level: WORKFLOWS };
  }

  #start(task: InlineTask, parks: Json[]): void {
    parks.forEach((park) => task.start(park, () => this.#add(park.call, { caller: task.record.id }).record.id));
  }

  async #apply(task: InlineTask, { to, body }: Report): Promise<void> {
    const { record } = task;
    const endless = (what: string): Promise<void> =>
      this.#finish(task, { state: "DEAD", error: `inline mode has stopped it after ${what}` });
    if (to === "completions") {
      await this.#finish(task, { state: "SUCCEEDED", result: body.result, result_content_type: body.content_type });
    } else if (record.attempts >= MAX_RUNS) {
      await endless(`${MAX_RUNS} runs`);
    } else if (body.park || body.suspend) {
      const { start = [body.park], cancel = [] } = body.suspend ?? {};
      await this.#cancelAll(task.giveUp(cancel));
      this.#start(task, start);
      task.suspend();
    } else if (body.restart) {
      await this.#cancelAll(task.giveUp(record.waits));
      task.restart(body.restart);
    } else if (to === "releases" || body.snooze) {
      task.woken = true;
      await (++task.snoozes === MAX_SNOOZES && endless(`${MAX_SNOOZES} snoozes or releases`));
    } else if (++record.failures >= (record.spec.max_attempts ?? MAX_ATTEMPTS) || body.permanent) {
      await this.#finish(task, { state: "DEAD", error: body.error, reason: body.permanent ? "permanent" : "max_attempts" });
    } else {
      task.woken = true;
    }
  }

  async #cancelAll(children: number[]): Promise<void> {
    for (const id of children) {
      await this.cancel(id, "parent");
    }
  }

  async #finish(task: InlineTask, outcome: Json): Promise<void> {
    const record = Object.assign(task.record, outcome, { parked_for: undefined, finish_time: this.#clock.read() });
    const { state, id, spec } = record;
    await this.#cancelAll(task.giveUp(record.waits));
    for (const callback of (state === "SUCCEEDED" ? spec.on_success : state === "DEAD" ? spec.on_dead : []) ?? []) {
      await this.submit(callback, id);
    }
    task.finish(record);
    if (record.caller) {
      this.#task(record.caller).childFinished(record);
      await this.#run(this.#task(record.caller));
    }
  }
}
