/**
 * Guessing whether a handler awaits ordinary I/O, by the origin of its promises.
 *
 * Ordinary suspensions do not use the guess. It ends a bounded delay early, where a late request would come too late:
 * before a saga compensates, inline mode skips time or a replay passes a gap, and while a handler holds its slot.
 */

import * as v8 from "node:v8";

import { runningBlock } from "./context.js";
import { hasHooks, isInternal, isOwn, observed, sharedHooks } from "./promises.js";
import type { Block } from "./saga-block.js";

/** Libraries whose promises may only wait for other branches of the handler. */
const LIMITERS = /[\\/](p-(limit|map|queue|all)|async-(mutex|sema))[\\/]/;

/** Node's modules, apart from those whose async functions only await a promise of the caller. */
const NODE_IO = /^node:(?!(internal\/)?(assert|test_runner|diagnostics_channel))/;

/**
 * What settles a promise. "queue": a limiter. "permit": the function that a limiter is running. "promise": another
 * promise. "function": an async function, a combinator or a native addon.
 */
type Source = "io" | "queue" | "permit" | "promise" | "function";

interface WatchedPromise {
  readonly watch: IoWatch;
  readonly block: Block | undefined;
  source: Source;
}

/** An `await`, a `then` or a combinator that may be waiting for I/O. */
interface Subscription {
  /** Unset if the promise was made elsewhere, such as in a cache. */
  target: WatchedPromise | undefined;
  block: Block | undefined;
}

const watched = new WeakMap<object, WatchedPromise>();
let current: IoWatch | undefined;
let unexplained: object | undefined; // the promise of the running microtask, until it settles or follows another

const useIoHooks = sharedHooks(() => {
  current = undefined;
  return v8.promiseHooks.createHook({ init, before, after, settled });
});

/** Watches the promises that a function and its continuations make. Without promise hooks, it sees no I/O. */
export class IoWatch {
  readonly #subscriptions = new Map<object, Subscription>();
  readonly #permits = new Set<object>();
  #newest: object | undefined;
  #unhook: (() => void) | undefined = useIoHooks();

  /** `changed` is called when some I/O has ended. */
  constructor(readonly changed?: () => void) {}

  /** Whether the function is known to await nothing but steps and waits. */
  get idle(): boolean {
    return hasHooks() && this.#pending().length === 0;
  }

  /** Whether the function may continue although none of its waits ends. Behind its own permit, it cannot. */
  get busy(): boolean {
    return this.#pending().some(({ target }) => target?.source !== "queue" || this.#permits.size === 0);
  }

  /** @internal Reports whether the function of a saga awaits anything but steps and waits. */
  busyIn(saga: Block): boolean {
    return this.#pending().some(({ block }) => block?.outwards.includes(saga));
  }

  watch<T>(act: () => T): T {
    return runUnder(this, act);
  }

  close(): void {
    this.#unhook?.();
    this.#unhook = undefined;
  }

  /** Notes a new promise. It has a parent if it subscribes to that promise. */
  made(promise: object, parent: object | undefined): void {
    if (!this.#unhook) {
      return;
    }
    const source = parent ? "promise" : sourceOfNewPromise();
    const block = runningBlock();
    watched.set(promise, { watch: this, block, source });
    if (source === "permit") {
      this.#permits.add(promise);
    }
    if (parent && !isOwn(parent)) {
      const known = watched.get(parent);
      const target = known?.watch === this ? known : undefined;
      // A pending async function or combinator would have made a subscription of its own by now.
      const native = target?.source === "function" && parent === this.#newest;
      if (!target || native || target.source === "io" || target.source === "queue") {
        this.#subscriptions.set(promise, { target, block });
      }
    }
    this.#newest = promise;
  }

  /** Notes that a promise was resolved with a thenable, such as a query builder, that is no promise. */
  followsThenable(promise: object): void {
    this.#subscriptions.set(promise, { target: undefined, block: watched.get(promise)?.block });
  }

  /** Notes that a promise has settled, or follows another. */
  ended(promise: object): void {
    this.#permits.delete(promise);
    if (this.#subscriptions.delete(promise) && this.#unhook) {
      this.changed?.();
    }
  }

  #pending(): Subscription[] {
    return [...this.#subscriptions.values()].filter(({ target }) => target?.source !== "promise");
  }
}

function runUnder<T>(watch: IoWatch, act: () => T): T {
  const outer = current;
  current = watch;
  try {
    return observed(act);
  } finally {
    current = outer;
  }
}

function init(promise: object, parent: object | undefined): void {
  if (parent) {
    unexplained = undefined;
  }
  if (!isInternal()) {
    current?.made(promise, parent);
  }
}

/** A microtask begins: the reaction of a subscription, or the job that resolves a promise with another. */
function before(promise: object): void {
  const known = watched.get(promise);
  current = known?.watch;
  unexplained = promise;
  if (known) {
    if (known.source === "function") {
      known.source = "promise";
    }
    known.watch.ended(promise);
  }
}

function after(promise: object): void {
  if (promise === unexplained) {
    current?.followsThenable(promise);
  }
  unexplained = undefined;
  current = undefined;
}

function settled(promise: object): void {
  if (promise === unexplained) {
    unexplained = undefined;
  }
  watched.get(promise)?.watch.ended(promise);
}

function sourceOfNewPromise(): Source {
  const [maker, caller] = makingFrames();
  const file = maker?.getFileName() ?? "";
  const builtin = file ? undefined : maker?.getFunctionName();
  if (builtin === "Promise" || builtin === "withResolvers") {
    return LIMITERS.test(caller?.getFileName() ?? "") ? "queue" : "io";
  }
  if (LIMITERS.test(file)) {
    return "permit";
  }
  return NODE_IO.test(file) ? "io" : "function";
}

/** Returns the innermost frames of the code that is making a promise. */
function makingFrames(): NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder: { stack?: NodeJS.CallSite[] } = {};
  // Unlike an assignment, Reflect.set tolerates a frozen Error.
  Reflect.set(Error, "stackTraceLimit", 3);
  Reflect.set(Error, "prepareStackTrace", (_: Error, frames: NodeJS.CallSite[]) => frames);
  Error.captureStackTrace(holder, init);
  const frames = Array.isArray(holder.stack) ? holder.stack : [];
  Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return frames.filter((frame) => frame.getFileName() !== "node:internal/promise_hooks");
}
