/** This module uses the async context to track whether code runs inside a step or inside the function of a saga. */

import { AsyncLocalStorage } from "node:async_hooks";

import type { CompensationCall } from "./compensation.js";
import type { Block } from "./saga-block.js";

/** @internal A step, as the code inside its function sees it. */
export interface StepScope {
  readonly name: string;
  /** The compensation that contains the step, or that the step runs. */
  readonly call?: CompensationCall | undefined;
}

const scopes = new AsyncLocalStorage<{ step?: StepScope; block?: Block | undefined }>();

/**
 * Runs a handler outside any step or saga. This matters in inline mode, where a step of another task may be the caller.
 */
export function insideHandler<T>(handler: () => T): T {
  return scopes.getStore() ? scopes.run({}, handler) : handler();
}

/** @internal Runs `act` as the function of a step. */
export async function insideStep(step: StepScope, act: () => unknown): Promise<unknown> {
  return await scopes.run({ step }, act);
}

/**
 * @internal Runs the function of a saga inside the saga's block. Compensations pass undefined, to run outside any
 * block.
 */
export function insideBlock<T>(block: Block | undefined, body: () => T): T {
  return scopes.run({ ...scopes.getStore(), block }, body);
}

/** @internal Returns the block of the innermost saga that contains the calling code, or undefined outside sagas. */
export function runningBlock(): Block | undefined {
  return scopes.getStore()?.block;
}

/** Returns the name of the step that contains the calling code, or undefined outside steps. */
export function runningStep(): string | undefined {
  return scopes.getStore()?.step?.name;
}

/** @internal Returns the step that contains the calling code, or undefined outside steps. */
export function enclosingStep(): StepScope | undefined {
  return scopes.getStore()?.step;
}
