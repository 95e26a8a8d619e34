/** Encryption on the handler's side. */

import { CannotDecrypt, Permanent } from "../core/errors.js";
import type { Json } from "../core/values.js";
import type { Binding, Content, Keys } from "../sealed/keys.js";

/** Encrypts what one attempt leaves behind with the key of its payload, which the producer has too. */
export class Sealer {
  constructor(
    readonly keys: Keys,
    readonly task: Binding,
    readonly key: number,
  ) {}

  /** Encrypts the `result` of a completion or a step. An empty result is encrypted too, so that it cannot be removed. */
  seal(body: Json): Json {
    const { data, type } = this.keys.seal("result", this.task, { data: body.result, type: body.content_type, key: this.key });
    return { ...body, result: data, content_type: type };
  }

  /** Decrypts the result of a recorded step of this task. A signal is decrypted by the wait that gets it. */
  openOwn(step: Json): Json {
    return step.kind === "STEP_RUN" ? openStep(this.keys, this.task, step) : step;
  }
}

/** Decrypts the result in a step, which the task `of` has left. The step gets the `key` for decodeContent. */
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
