/**
 * The handlers of the workflows in testdata/parked-7b749431.backup. freeze-parked.ts has run them with that release, and
 * parked.test.ts finishes them. They import only types, so that either SDK can run them.
 */

import { setTimeout } from "node:timers/promises";

import type { Attempt, IncomingRequest, Task } from "taskraft";

/** What the handlers see of other systems. */
export class World {
  /** By unique key: the effects of a workflow. */
  readonly effects = new Map<string, string[]>();
  /** The workflows for which the bank accepts every card. */
  readonly repaired = new Set<string>();

  effect(attempt: Attempt, name: string): string {
    const key = attempt.labels.case!;
    this.effects.set(key, [...(this.effects.get(key) ?? []), name]);
    return name;
  }

  async pay(attempt: Attempt, card: string): Promise<void> {
    await setTimeout(20);
    if (card === "bad" && !this.repaired.has(attempt.labels.case!)) {
      throw new Declined();
    }
    this.effect(attempt, card);
  }
}

class Declined extends Error {
  readonly response = { status: 402 };
}

/** The ways in which the handler `till` charges a card. */
export const TILL_FORMS = ["plain", "nested", "loop", "fallback", "branches"];

/** The ways in which the handler `fallback` continues from its error. */
export const FALLBACK_FORMS = ["step", "child", "signal", "permanent"];

type Sdk = Pick<typeof import("taskraft"), "Permanent" | "task">;

/** Returns the definitions by their kinds. The input of each selects a form. */
export function defineParked({ Permanent, task }: Sdk, world: World): Record<string, Task<string, unknown>> {
  const act = (attempt: Attempt, name: string): Promise<string> => attempt.step(name, () => world.effect(attempt, name));
  const options = { queue: "parked", maxAttempts: 1 };
  const invoice = task("invoice", options, (_: string, attempt) => world.effect(attempt, "invoice"));

  const payment = (attempt: Attempt): Promise<string> =>
    attempt.saga(async (onFailure) => {
      await act(attempt, "charge");
      onFailure("refund", () => world.effect(attempt, "refund"));
      await attempt.waitSignal("approve");
      await attempt.waitSignal("go");
      return act(attempt, "ship");
    });

  async function fallback(form: string, attempt: Attempt): Promise<string> {
    try {
      await attempt.step("charge", () => (form === "permanent" ? Promise.reject(new Permanent("declined")) : world.pay(attempt, "bad")));
    } catch {
      if (form === "child") {
        await attempt.callTask("invoice", invoice.call(""));
      } else if (form !== "signal") {
        await act(attempt, "invoice");
      }
    }
    await attempt.waitSignal("go");
    return act(attempt, "ship");
  }

  /** Rejects a request when a step without a policy has failed. */
  async function till(form: string, attempt: Attempt): Promise<void> {
    const { nextRequest, step, sleep } = attempt;
    const charge = async (name: string, card: string): Promise<unknown> => {
      const pay = (): Promise<void> => world.pay(attempt, card);
      if (form === "nested") {
        return step(name, () => step(`${name} inner`, pay));
      }
      for (const i of ["loop", "fallback"].includes(form) && card === "bad" ? [0, 1] : []) {
        await step(form === "loop" ? name : `${name} ${i}`, pay).catch(() => sleep(`${name} pause ${i}`, 0.001));
      }
      return step(name, pay);
    };
    const carryOut = async ({ value, answer, reject }: IncomingRequest<string, unknown>, number: number): Promise<void> => {
      try {
        await charge(`charge ${number}`, value);
      } catch (e) {
        await step(`release ${number}`, () => undefined);
        return reject(`bank said ${(e as Declined).response.status}`);
      }
      return answer(number);
    };
    for (let number = 0; ; number++) {
      const request = await nextRequest<string>("pay");
      if (request.value === "close") {
        return;
      }
      const branch = carryOut(request, number);
      if (form !== "branches") {
        await branch;
      }
    }
  }

  /** Uses one name for all tries to pay. */
  async function payUntilPaid(_: string, attempt: Attempt): Promise<string> {
    for (;;) {
      const request = await attempt.nextRequest<string>("pay");
      try {
        await attempt.step("charge", () => world.pay(attempt, request.value));
      } catch {
        await request.reject("bank said 402");
        continue;
      }
      await request.answer(1);
      await attempt.waitSignal("go");
      return "paid";
    }
  }

  async function account(opening: string, attempt: Attempt): Promise<number> {
    let balance = Number(opening);
    for (let number = 0; number < 3; number++) {
      const { value, answer } = await attempt.nextRequest<number>("deposit");
      if (value === 0) {
        return balance;
      }
      await attempt.step(`book ${number}`, () => world.effect(attempt, `book ${value}`));
      balance += value;
      await answer(balance);
    }
    return attempt.restart(String(balance));
  }

  async function lostRace(_: string, attempt: Attempt): Promise<string> {
    await Promise.race([payment(attempt), attempt.waitSignal("late")]);
    await act(attempt, "refund by hand");
    await attempt.waitSignal("finish");
    return act(attempt, "apologize");
  }

  const handlers = { order: (_: string, attempt: Attempt) => payment(attempt), fallback, till, payUntilPaid, account, lostRace };
  const defined = Object.entries(handlers).map(([kind, handler]) => [kind, task<string, unknown>(kind, options, handler)]);
  return { invoice, ...Object.fromEntries(defined) };
}
