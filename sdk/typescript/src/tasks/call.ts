/** A task that is not submitted yet. */

import { createHash } from "node:crypto";

import type { Shape } from "../core/checks.js";
import { InvalidInput } from "../core/errors.js";
import { type Checked, describeIssues, isPending, type StandardSchema } from "../core/schema.js";
import { checkInline } from "../core/sizes.js";
import { CONTENT_TYPE, decode, encodeInput, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { keysInQueue } from "../sealed/registry.js";
import { callbacksOf, checkTaskOptions, KEYS, OPTIONS, type Options, type StoredOptions, toSpec } from "./options.js";

/** A Task, as far as its calls and their results depend on it. */
export interface Definition<Result> {
  readonly kind: string;
  readonly options: StoredOptions;
  readonly handler: (value: any, attempt: never) => Result | Promise<Result>;
  readonly schema?: StandardSchema<unknown, unknown> | undefined;
  /** @internal */
  readonly handling: { keys?: Keys | undefined };
}

/** A Task, with the one method from which the compiler can infer the type of its input. */
export interface TypedDefinition<Input, Result> extends Definition<Result> {
  signalWithStart(input: Input, name: string): unknown;
}

/** A kind of task with its payload and options, to be submitted alone or with others. */
export class Call<Result> {
  /** What the handler returns; it exists for types alone. */
  declare readonly result?: Result;
  /** @internal The definition that it was made from, if there is one. */
  task: Definition<unknown> | undefined;
  /** @internal */
  keys: Keys | undefined;
  /** @internal The options that the caller chose, if others come from the definition. */
  chosen: Options | undefined;
  readonly kind: string;
  readonly options: StoredOptions;
  readonly #payload: string | undefined;

  constructor(kind: string, value: unknown, options?: Options);
  /** @internal With `exact`, the handler gets the parsed JSON in place of the value. */
  constructor(kind: string, value: unknown, options: Options, exact: boolean);
  constructor(kind: string, value: unknown, options: Options = {}, exact = false) {
    this.kind = kind;
    this.options = options as StoredOptions;
    this.#payload = encodeInput(value, `the input of ${kind}`, exact);
  }

  /** The input as the handler's side reads it from JSON. */
  get input(): unknown {
    return decode(this.#payload);
  }

  /** Returns the task as the API's JSON has it. */
  spec(): Json {
    return this.specWith(this.keys);
  }

  /** @internal Returns a non-zero uint64 for its kind and plaintext input. With keys, only their owners can compute it. */
  digest(keys: Keys | undefined, key?: number): string {
    const hash = keys ? keys.inputHmac(key) : createHash("sha256");
    hash.update(`${this.kind}\0`);
    hash.update(this.#payload ?? "", "base64");
    return String(hash.digest().readBigUInt64BE() || 1n);
  }

  /** @internal Is equal for two inputs that differ only in the order of their elements. 12 and 21 differ. */
  unorderedDigest(): number {
    const words = Buffer.from(this.#payload ?? "", "base64").toString("latin1").split(/[{}[\],:" ]+/);
    return createHash("sha256").update(words.sort().join(" ")).digest().readUInt32BE();
  }

  /** @internal Encrypts with these keys, and the callbacks that have none of their own too. `key` is one's id. `queue` replaces the call's own. */
  specWith(keys: Keys | undefined, key?: number, queue?: string): Json {
    const spec = toSpec(this.options, (callback) => checkInline(keys && !callback.keys ? callback.specWith(keys) : callback.spec(), "a callback"));
    spec.kind = this.kind;
    if (queue !== undefined) {
      spec.queue = queue;
    }
    const plain = { data: this.#payload, type: this.#payload && CONTENT_TYPE, key };
    const { data, type } = keys ? keys.seal("payload", spec, plain) : plain;
    if (data !== undefined) {
      spec.payload = data;
      spec.contentType = type;
    }
    return spec;
  }
}

/** Options of a call by name. */
export type CallOptions = Options & { keys?: Keys | undefined };

const CALL: Shape<CallOptions> = { ...OPTIONS, keys: KEYS };

/**
 * Returns a task of a kind that another program handles, in whatever language. Without the option `keys`, it has the keys of
 * this process's definition with the same kind and queue, if there is one.
 */
export function call<Result = unknown>(kind: string, value?: unknown, options: CallOptions = {}): Call<Result> {
  checkTaskOptions(`call("${kind}")`, options, CALL);
  const { keys, ...rest } = options;
  const made = new Call<Result>(kind, value, rest);
  made.keys = keys ?? keysInQueue({ kind, queue: rest.queue });
  return made;
}

/**
 * @internal Throws InvalidInput if a worker would reject the input of one of these calls or of their callbacks.
 * It returns a promise only if a schema is asynchronous.
 */
export function checkInputs(calls: readonly Call<unknown>[]): Promise<unknown> | undefined {
  const pending: Promise<unknown>[] = [];
  const visit = (one: Call<unknown>): void => {
    if (typeof one?.spec !== "function") {
      throw new TypeError("want a call, such as send.call(input) or call(kind, input)");
    }
    const checked = one.task?.schema?.["~standard"].validate(one.input);
    if (isPending(checked)) {
      const judged = Promise.resolve(checked).then((result) => judge(one, result));
      judged.catch(() => undefined); // a later call may throw before anybody awaits it
      pending.push(judged);
    } else if (checked) {
      judge(one, checked);
    }
    for (const name of ["onSuccess", "onDead"] as const) {
      if (one.options[name] !== undefined) {
        callbacksOf(name, one.options[name]).forEach(visit);
      }
    }
  };
  calls.forEach(visit);
  return pending.length > 0 ? Promise.all(pending) : undefined;
}

function judge({ kind }: Call<unknown>, { issues }: Checked<unknown>): void {
  if (issues) {
    throw new InvalidInput(kind, describeIssues(issues));
  }
}
