/** This module checks the options of a workflow's waits at run time. */

import * as is from "../core/checks.js";
import { SCHEMA } from "../tasks/call.js";

const SIGNAL = { timeout: is.duration, input: SCHEMA };
const CHILD = { inherit: is.boolean, cancelSignal: is.text };
const FAN_OUT = { ...CHILD, limit: is.rule("a number", (value) => typeof value === "number"), settled: is.boolean };

const SHAPES = { waitSignal: SIGNAL, nextSignal: SIGNAL, nextRequest: SIGNAL, callTask: CHILD, fanOut: FAN_OUT };

/**
 * @internal Validates and returns the options of a wait. Throws a TypeError for an unknown option, or for a value of
 * the wrong type.
 */
export function waitOptions<Options extends object>(method: keyof typeof SHAPES, options: Options | undefined): Partial<Options> {
  if (options === undefined) {
    return {};
  }
  is.requireOptionsOrNull(`${method}()`, options, SHAPES[method]);
  return is.converted(options, SHAPES[method]);
}
