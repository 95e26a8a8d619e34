/**
 * Handlers with caught errors, sagas, races and entities, which are generated from a seed and set no option. They write their
 * effects into a ledger. Run as a program, this file is a worker for them that kills itself after a number of effects.
 */

import { createHash } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

import { type Attempt, client, NotInTime, type OnFailure, Permanent, StepFailed, type Task, task, TaskFailed, work } from "taskraft";

/** The input of a generated task. */
export interface Order {
  seed: number;
  /** Names the task and its children in the ledger. */
  trial: string;
  /** The position at which the task is cancelled. */
  cancelAt: string;
  /** Whether workers are killed. Each compensation is then added before its step, which may never be recorded. */
  crashes: boolean;
  /** Whether some compensations fail, directly or through a step with a policy, until the ledger has "healed". */
  hasOutage?: boolean;
  /** For a child task: the task that is cancelled, and the name of the child's part. */
  parent?: { root: number; name: string };
  /** The rounds of its entity that a task has finished. */
  round?: number;
}

/** The error of a compensation during an outage. */
export const OUTAGE = "the desk is closed";

/** A line of the ledger. */
export interface Entry {
  trial: string;
  /**
   * "do" and "undo" are effects. "repeat" is an effect whose step was recorded before. "saga" names the effects that a saga
   * consists of. "completed" and "lost" are what a handler has learnt of a saga. "position" and "task" say what exists.
   * "outage" is a failed try inside a compensation, and "healed" ends such failures.
   */
  word: "do" | "undo" | "repeat" | "saga" | "completed" | "lost" | "position" | "task" | "outage" | "healed";
  name: string;
  effects?: string[];
  /** The step that has had an effect. */
  step?: string;
}

export interface Ledger {
  write(entry: Entry): void;
  read(trial: string): Entry[];
}

export function fileLedger(file: string): Ledger {
  return {
    write: (entry) => appendFileSync(file, `${JSON.stringify(entry)}\n`),
    read: (trial) => readFileSync(file, "utf8").split("\n").filter((line) => line.includes(`"${trial}"`)).map((line) => JSON.parse(line)),
  };
}

/** One run of a generated handler. */
class Run {
  readonly #recorded: Set<string>;

  constructor(
    readonly order: Order,
    readonly attempt: Attempt,
    readonly ledger: Ledger,
    readonly definition: Task<Order, unknown>,
  ) {
    const steps: { kind: string; name: string }[] = attempt.assignment.steps ?? [];
    this.#recorded = new Set(steps.filter(({ kind }) => kind === "STEP_RUN").map(({ name }) => name));
  }

  get root(): number {
    return this.order.parent?.root ?? this.attempt.task;
  }

  note(word: Entry["word"], name: string, effects?: string[]): void {
    this.ledger.write({ trial: this.order.trial, word, name, ...(effects && { effects }) });
  }

  /** Cancels the task if this is the chosen position. */
  async position(name: string): Promise<void> {
    this.note("position", name);
    if (name === this.order.cancelAt) {
      await client().task(this.root).cancel();
    }
  }

  /** Is the function of the step that has or undoes the effect with this name. */
  async act(word: "do" | "undo", name: string, step = word === "do" ? name : `undo ${name}`): Promise<void> {
    await this.position(`before ${step}`);
    this.ledger.write({ trial: this.order.trial, word: this.#recorded.has(step) ? "repeat" : word, name, step });
    this.#recorded.add(step);
    await this.position(`after ${step}`);
  }

  effect(name: string): Promise<unknown> {
    return this.attempt.step(name, () => this.act("do", name));
  }

  /** Is the compensation that undoes an effect. An outage affects half of the compensations outside child tasks. */
  undo(name: string, step = `undo ${name}`): Promise<void> {
    const { hasOutage, parent, seed, trial } = this.order;
    const dice = createHash("sha256").update(`${seed} ${step}`).digest().readUInt8() % 6;
    if (!hasOutage || parent || dice < 3) {
      return this.act("undo", name, step);
    }
    const hasPolicy = dice > 3;
    const callDesk = async (): Promise<void> => {
      if (!this.ledger.read(trial).some(({ word }) => word === "healed")) {
        this.note("outage", step);
        await this.position(`outage in ${step}`);
        throw new (hasPolicy ? Error : Permanent)(OUTAGE);
      }
      await this.act("undo", name, step);
    };
    return hasPolicy ? this.attempt.step(`desk for ${step}`, callDesk, { maxAttempts: 2, backoff: { base: 0.001 } }) : callDesk();
  }

  /** Has an effect that a saga undoes. */
  async undoable(name: string, onFailure: OnFailure): Promise<void> {
    const addUndo = (): void => onFailure(`undo ${name}`, () => this.undo(name));
    if (this.order.crashes) {
      addUndo();
    }
    await this.effect(name);
    if (!this.order.crashes) {
      addUndo();
    }
  }

  /** Runs a saga with an effect before and after `middle`. */
  saga(name: string, middle: () => Promise<unknown>): Promise<unknown> {
    const effects = [`${name} first`, `${name} last`];
    this.note("saga", name, effects);
    return this.attempt.saga(async (onFailure) => {
      await this.undoable(effects[0]!, onFailure);
      await middle();
      await this.undoable(effects[1]!, onFailure);
      return name;
    });
  }

  /** Runs an inner saga, and then adds compensations for its effects to the outer saga. */
  async innerSaga(name: string, middle: () => Promise<unknown>, onOuterFailure: OnFailure): Promise<void> {
    await this.saga(name, middle);
    for (const effect of [`${name} first`, `${name} last`]) {
      onOuterFailure(`outer undo ${effect}`, () => this.undo(effect, `outer undo ${effect}`));
    }
  }

  /** Starts a wait, during which the task may be cancelled. */
  waiting<T>(name: string, wait: Promise<T>): Promise<T> {
    this.note("position", `during ${name}`);
    if (`during ${name}` === this.order.cancelAt) {
      void setTimeout(3).then(() => client().task(this.root).cancel()).catch(() => undefined);
    }
    return wait;
  }

  send(name: string, requestId: string): Promise<unknown> {
    return this.attempt.step(`send ${requestId}`, () => client().signal(this.attempt.task, name, null, { requestId, task: this.definition }));
  }
}

type Part = (run: Run) => Promise<unknown>;

/** Returns a function for `catch` that passes on all other errors. */
function only(type: new (...args: any[]) => Error): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof type)) {
      throw error;
    }
    return undefined;
  };
}

/** Pays by card, or else by invoice. The bank fails its first tries. */
function pay(run: Run, name: string, failures: number, error: Error, policy?: { maxAttempts: number }): Promise<unknown> {
  const charge = async (): Promise<void> => {
    const tries = run.ledger.read(run.order.trial).filter((entry) => entry.name === `try ${name}`).length;
    await run.position(`try ${name}`);
    if (tries < failures) {
      throw error;
    }
    await run.act("do", `card ${name}`);
  };
  const charging = policy ? run.attempt.step(`card ${name}`, charge, policy) : run.attempt.step(`card ${name}`, charge);
  return charging.catch((e: unknown) => (e === error || e instanceof Permanent || e instanceof StepFailed ? run.effect(`invoice ${name}`) : Promise.reject(e)));
}

const leaves: Record<string, (run: Run, name: string) => Promise<unknown>> = {
  step: (run, name) => run.effect(name),
  sleep: (run, name) => run.waiting(name, run.attempt.sleep(name, 0.02)),
  timeout: (run, name) => run.waiting(name, run.attempt.waitSignal(name, { timeout: 0.02 })).catch(only(NotInTime)),
  briefError: (run, name) => pay(run, name, 1, new Error("the bank is down")),
  declined: (run, name) => pay(run, name, 1, new Permanent("declined")),
  policy: (run, name) => pay(run, name, 1, new Error("the bank is down"), { maxAttempts: 1 }),
  async child(run, name) {
    const call = run.definition.call({ ...run.order, parent: { root: run.root, name } });
    await run.waiting(name, run.attempt.callTask(name, call)).catch(only(TaskFailed));
  },
  async entity(run, name) {
    for (const requestId of [`${name} 1`, `${name} 2`]) {
      await run.send(name, requestId);
      const { answer } = await run.attempt.nextRequest(name);
      await run.saga(requestId, () => answer(null));
    }
  },
};

/** It ends the task, so it is rare. */
const lastingError = (run: Run, name: string): Promise<unknown> => pay(run, name, Infinity, new Error("the bank is down"));

/** Races a saga against a part, and notes the saga's fate once a step has followed. */
async function race(run: Run, saga: Promise<unknown>, rival: Part, name: string): Promise<void> {
  const winner = await Promise.race([saga, rival(run).then(() => run.effect(`${name} rival`)).then(() => undefined)]);
  await run.effect(`${name} decided`);
  run.note(winner === undefined ? "lost" : "completed", name);
}

const forms: Record<string, (run: Run, a: Part, b: Part, name: string) => Promise<unknown>> = {
  sequence: async (run, a, b) => [await a(run), await b(run)],
  all: (run, a, b) => Promise.all([a(run), b(run)]),
  saga: (run, a, b, name) => run.saga(name, () => a(run)).then(() => b(run)),
  sagaOfBranches: (run, a, b, name) => run.saga(name, () => Promise.all([a(run), b(run)])),
  async failedSaga(run, a, b, name) {
    const fail = (): Promise<never> => a(run).then(() => Promise.reject(new Permanent("sold out")));
    await run.saga(name, fail).catch(only(Permanent));
    await b(run);
  },
  nestedSaga: (run, a, b, name) =>
    run.attempt.saga(async (onFailure) => {
      await run.innerSaga(name, () => a(run), onFailure);
      await b(run);
    }),
  async failedNestedSaga(run, a, b, name) {
    const fail = (): Promise<never> => b(run).then(() => Promise.reject(new Permanent("sold out")));
    await run.attempt.saga((onFailure) => Promise.all([run.innerSaga(name, () => a(run), onFailure), fail()])).catch(only(Permanent));
  },
  race: (run, a, b, name) => race(run, run.saga(name, () => a(run)), b, name),
  async lostRace(run, a, b, name) {
    await race(run, run.saga(name, () => a(run).then(() => run.attempt.waitSignal(name))), b, name);
  },
  async hiddenRace(run, a, b, name) {
    const hidden = async (): Promise<unknown[]> => [await run.saga(name, () => a(run).then(() => run.attempt.waitSignal(name)))];
    await race(run, hidden(), b, name);
  },
};

/** Returns a handler, and its shape as text. A third of the handlers restart once. */
export function generate(seed: number): [Part, string] {
  let count = 0;
  let draws = 0;
  const pick = <T>(from: T[]): T => from[createHash("sha256").update(`${seed} ${draws++}`).digest().readUInt32BE() % from.length]!;
  const build = (left: number): [Part, string] => {
    const name = `n${count++}`;
    const inRound = (run: Run): string => `${name}.${run.order.round ?? 0}`;
    if (left === 0) {
      const [shape, leaf] = pick([...Object.entries(leaves), ...Object.entries(leaves), ["lastingError", lastingError] as const]);
      return [(run) => leaf(run, inRound(run)), shape];
    }
    const [shape, form] = pick(Object.entries(forms));
    const [[a, first], [b, second]] = [build(left - 1), build(pick([0, left - 1]))];
    return [(run) => form(run, a, b, inRound(run)), `${shape}(${first}, ${second})`];
  };
  const [part, shape] = build(Number(process.env.DEPTH ?? 2));
  if (seed % 3 !== 0) {
    return [part, shape];
  }
  const restarting: Part = async (run) => {
    await (run.order.round ? run.saga("second round", () => run.attempt.sleep("nap", 0)) : part(run).then(() => run.attempt.restart({ ...run.order, round: 1 })));
  };
  return [restarting, `restart(${shape})`];
}

/** Returns the definition of the generated tasks and their children. Only its backoff is shorter than the default. */
export function defineOrders(queue: string, ledger: Ledger): Task<Order, unknown> {
  const definition: Task<Order, unknown> = task("order", { queue, backoff: [0.001, 0.001] }, async (order: Order, attempt) => {
    const run = new Run(order, attempt, ledger, definition);
    run.note("task", String(attempt.task));
    if (order.parent) {
      const name = `child ${order.parent.name}`;
      await run.saga(name, () => run.waiting(name, attempt.sleep("work", 0.01)));
    } else {
      await generate(order.seed)[0](run);
    }
  });
  return definition;
}

if (process.env.ORDERS_LEDGER) {
  const ledger = fileLedger(process.env.ORDERS_LEDGER);
  let effectsLeft = Number(process.env.ORDERS_EFFECTS);
  const write = (entry: Entry): void => {
    ledger.write(entry);
    if ((entry.word === "do" || entry.word === "undo") && --effectsLeft === 0) {
      process.kill(process.pid, "SIGKILL");
    }
  };
  await work([defineOrders("crashing", { ...ledger, write })], { id: "crashing", slots: 16, log: () => undefined });
}
