/** Where code runs: in a step, or in the function of a saga. */

import { AsyncLocalStorage } from "node:async_hooks";

import type { Block } from "./saga-block.js";

const places = new AsyncLocalStorage<{ step?: string; block?: Block | undefined }>();

/** Runs a handler. In inline mode, its caller may be a step of another task. */
export function insideHandler<T>(handler: () => T): T {
  return places.getStore() ? places.run({}, handler) : handler();
}

/** Runs the function of a step. */
export async function insideStep(step: string, act: () => unknown): Promise<unknown> {
  return await places.run({ step }, act);
}

/** @internal Runs the function of a saga, or without a block its compensation. */
export function insideBlock<T>(block: Block | undefined, body: () => T): T {
  return places.run({ ...places.getStore(), block }, body);
}

/** @internal Returns the innermost saga whose function is running. */
export function runningBlock(): Block | undefined {
  return places.getStore()?.block;
}

/** Returns the name of the step whose function is running. */
export function runningStep(): string | undefined {
  return places.getStore()?.step;
}
