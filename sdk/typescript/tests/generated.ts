/** Handlers that are generated from a seed, out of the language's own forms. */

import { createHash } from "node:crypto";
import { setTimeout } from "node:timers/promises";

import { type Attempt, Permanent, signal, type StepPolicy, task } from "taskraft";

export const echo = task("echo", { queue: "echo" }, (name: string) => name);

/** What a generated handler tells its test. */
export interface Probe {
  attempt: Attempt;
  /** Calls a step or a wait, directly or inside helper functions. */
  call(leaf: () => Promise<unknown>): Promise<unknown>;
  /** A place where the handler can be killed. */
  point(): void;
  effect(name: string): void;
  /** Notes that a compensation has undone some work. No other compensation may undo the same work. */
  undone(work: string, compensation: string): void;
  /** A decision that depends on timing, but has to be the same in every replay. */
  decided(name: string, value: unknown): void;
}

export type Part = (probe: Probe) => Promise<unknown>;

function act(p: Probe, name: string): string {
  p.effect(name);
  p.point();
  return name;
}

function undo(p: Probe, work: string, compensation: string): string {
  p.undone(work, compensation);
  return act(p, compensation);
}

const step = (p: Probe, name: string): Promise<string> => p.attempt.step(name, () => act(p, name));
const send = (p: Probe, name: string): Promise<unknown> => p.attempt.step(`send ${name}`, () => signal(p.attempt.task, name, name, { requestId: name }));
const refuse = (p: Probe, name: string): Promise<unknown> => p.attempt.step(name, () => Promise.reject(new Permanent(act(p, name))), {});

/** Rejects a request, perhaps after a step has failed. That step would succeed once the rejection is recorded. */
async function serve(p: Probe, name: string, fails: boolean, cleansUp: boolean, policy?: StepPolicy): Promise<unknown> {
  const [request] = await Promise.all([p.attempt.nextRequest(name), p.attempt.sleep(name, 0.002).then(() => send(p, name))]);
  const charge = (): void => {
    if (!p.attempt.assignment.steps.some((one: Record<string, unknown>) => one.name === name && one.answered)) {
      throw policy ? new Error(name) : new Permanent(name);
    }
    p.effect(`charged for the rejected ${name}`);
  };
  let reason = "no";
  try {
    if (fails) {
      return await request.answer(await (policy ? p.attempt.step(`charge ${name}`, charge, policy) : p.attempt.step(`charge ${name}`, charge)));
    }
  } catch (e) {
    if (!(e instanceof Permanent)) {
      throw e;
    }
    reason = `${e.name}: ${e.message}`;
    if (cleansUp) {
      await step(p, `after ${name}`);
    }
  }
  p.point();
  await request.reject(reason);
  return reason;
}

const leaves: Record<string, (p: Probe, name: string) => Promise<unknown>> = {
  step,
  nested: (p, name) => p.attempt.step(name, () => step(p, `${name} inner`)),
  refused: (p, name) => refuse(p, name).catch((e: Error) => e.message),
  sleep: (p, name) => p.attempt.sleep(name, 0.002),
  child: (p, name) => p.attempt.callTask(name, echo.call(name)),
  fanOut: (p, name) => p.attempt.fanOut(name, [echo.call("a"), echo.call("b")], { limit: 1 }),
  signal: (p, name) => Promise.all([p.attempt.waitSignal(name), p.attempt.sleep(name, 0.002).then(() => send(p, name))]),
  rejected: (p, name) => serve(p, name, false, false),
  declined: (p, name) => serve(p, name, true, false),
  declinedWithPolicy: (p, name) => serve(p, name, true, true, { maxAttempts: 1 }),
  declinedAndCleaned: (p, name) => serve(p, name, true, true),
  timeout: (p, name) => p.attempt.waitSignal(name, { timeout: 0.002 }).catch((e: Error) => e.name),
};

/** Runs one function at a time, as p-limit does. */
export function limiter(): <T>(run: () => Promise<T>) => Promise<T> {
  const queue: (() => void)[] = [];
  const release = (): void => (queue.shift(), queue[0]?.());
  return (run) =>
    new Promise((resolve, reject) => {
      if (queue.push(() => void run().then(resolve, reject).then(release)) === 1) {
        queue[0]!();
      }
    });
}

const forms: Record<string, (p: Probe, a: Part, b: Part, name: string) => Promise<unknown>> = {
  sequence: async (p, a, b) => [await a(p), await b(p)],
  all: (p, a, b) => Promise.all([a(p), b(p)]),
  handMade: (p, a, b) => new Promise((resolve) => void a(p).then((x) => b(p).then((y) => resolve([x, y])))),
  io: (p, a, b) => Promise.all([setTimeout(3).then(() => a(p)), b(p)]),
  limiter(p, a, b) {
    const limit = limiter();
    return Promise.all([a, b].map((part) => limit(() => part(p))));
  },
  async race(p, a, b, name) {
    // Each branch ends with a step, so the history decides.
    const branches = [a, b].map(async (part, i) => [await part(p), await step(p, `${name} ${i}`)]);
    p.decided(name, await Promise.race(branches));
    return Promise.all(branches);
  },
  async lostSignal(p, a, b, name) {
    const first = await Promise.race([a(p), p.attempt.waitSignal(name)]);
    return [first, await send(p, name), await b(p), await p.attempt.waitSignal(name)];
  },
  async generator(p, a, b) {
    async function* stream(): AsyncGenerator<unknown> {
      yield await a(p);
      yield b(p);
    }
    const got = [];
    for await (const item of stream()) {
      got.push(item);
    }
    return got;
  },
  async queue(p, a, b, name) {
    const items: unknown[] = [];
    let wake = (): void => undefined;
    [a, b].forEach(async (part, i) => {
      const value = await part(p);
      items.push([await step(p, `${name} ${i}`), value]);
      wake();
    });
    while (items.length < 2) {
      await new Promise<void>((resolve) => (wake = resolve));
    }
    p.decided(name, [...items]);
    return items.sort();
  },
  async abandoned(p, a, b, name) {
    void (async () => [await p.attempt.sleep(name, "1h"), await b(p)])();
    void (async () => p.attempt.waitSignal(name, { timeout: 0.001 }))();
    return a(p);
  },
  saga: (p, a, b, name) =>
    p.attempt
      .saga(async (onFailure) => {
        await a(p);
        onFailure(`undo ${name}`, () => undo(p, name, `undo ${name}`));
        await refuse(p, name);
      })
      .catch(async (e: Error) => [e.message, await b(p)]),
  nestedSaga: (p, a, b, name) =>
    p.attempt
      .saga(async (onFailure) => {
        onFailure(`close ${name}`, () => act(p, `close ${name}`)); // a replay finds the marker before the inner saga starts
        await p.attempt.saga(async (onInnerFailure) => {
          await step(p, `pay ${name}`);
          onInnerFailure(`inner undo ${name}`, () => undo(p, name, `inner undo ${name}`));
          await a(p);
        });
        onFailure(`outer undo ${name}`, () => undo(p, name, `outer undo ${name}`));
        await b(p);
        await refuse(p, name);
      })
      .catch((e: Error) => e.message),
};

/** Returns a handler, and its shape as text. */
export function generate(seed: number, depth: number): [Part, string] {
  let state = createHash("sha256").update(String(seed)).digest().readUInt32BE();
  let count = 0;
  const pick = <T>(from: T[]): T => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return from[Math.floor((state / 2 ** 32) * from.length)]!;
  };
  const build = (left: number): [Part, string] => {
    const name = `n${count++}`;
    if (left === 0) {
      const [shape, leaf] = pick(Object.entries(leaves));
      return [(p) => (p.point(), p.call(() => leaf(p, name)).then((value) => (p.point(), value))), shape];
    }
    const [shape, form] = pick(Object.entries(forms));
    const [[a, first], [b, second]] = [build(left - 1), build(pick([0, left - 1]))];
    return [(p) => form(p, a, b, name), `${shape}(${first}, ${second})`];
  };
  return build(depth);
}
