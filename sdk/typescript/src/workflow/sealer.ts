/** This module encrypts and decrypts the results of a handler and its steps. */

import { CannotDecrypt, Permanent } from "../core/errors.js";
import type { Json } from "../core/values.js";
import type { Binding, Content, Keys } from "../sealed/keys.js";

/**
 * Encrypts the results of one attempt. It uses the key of the task's payload, because the producer has that key too.
 */
export class Sealer {
  constructor(
    readonly keys: Keys,
    readonly task: Binding,
    readonly key: number,
  ) {}

  /**
   * Encrypts the `result` of a completion or a step. An empty result is encrypted too, so that the removal of a result
   * is detected.
   */
  seal(body: Json): Json {
    const { data, type } = this.keys.seal("result", this.task, { data: body.result, type: body.content_type, key: this.key });
    return { ...body, result: data, content_type: type };
  }

  /**
   * Decrypts the result of one of this task's recorded steps. Other entries are returned unchanged: a signal, for
   * example, is decrypted by the wait that receives it.
   */
  openOwn(step: Json): Json {
    return step.kind === "STEP_RUN" ? openStep(this.keys, this.task, step) : step;
  }
}

/**
 * Returns a copy of a step with its result decrypted, and with the `key` that `decodeContent` needs. `of` is the task
 * that has produced the result. If the key is unknown, the function throws `CannotDecrypt`, which is retryable because
 * another worker may have the key. Any other failure to decrypt throws `Permanent`.
 */
export function openStep(keys: Keys, of: Binding, step: Json): Json {
  let plain: Content;
  try {
    plain = keys.open("result", of, { data: step.result, type: step.content_type });
  } catch (e) {
    const mayPass = e instanceof CannotDecrypt && e.reason === "unknown_key";
    throw mayPass ? e : new Permanent(`read what step "${step.name}" has left: ${(e as Error).message}`);
  }
  return { ...step, result: plain.data, content_type: plain.type, key: plain.key };
}
