/**
 * This module guesses whether a handler awaits ordinary I/O, by looking at where its promises were created.
 *
 * Ordinary suspensions do not use the guess. It only shortens the bounded delays in which the SDK waits for a handler
 * that may still request a step or a wait. Such a delay comes before a saga compensates, before inline mode skips time,
 * before a replay passes a gap, and while a waiting handler holds its slot.
 *
 * A gap is a recorded result that the handler has not requested yet.
 */

import * as v8 from "node:v8";

import { runningBlock } from "./context.js";
import { hasHooks, isInternal, isOwn, observed, sharedHooks } from "./promises.js";
import type { Block } from "./saga-block.js";

/**
 * Matches the files of concurrency limiters. A limiter's promise may be waiting only for other branches of the handler.
 */
const LIMITERS = /[\\/](p-(limit|map|queue|all)|async-(mutex|sema))[\\/]/;

/** Matches Node's built-in modules, except the modules whose async functions only await a promise of their caller. */
const NODE_IO = /^node:(?!(internal\/)?(assert|test_runner|diagnostics_channel))/;

/**
 * The source that settles a promise:
 * - "io": a timer, a socket or other I/O.
 * - "queue": a concurrency limiter.
 * - "permit": the function that a limiter is running.
 * - "promise": another promise.
 * - "function": an async function, a combinator or a native addon.
 */
type Source = "io" | "queue" | "permit" | "promise" | "function";

interface WatchedPromise {
  readonly watch: IoWatch;
  readonly block: Block | undefined;
  source: Source;
}

/** An `await`, a `then` or a combinator that may be waiting for I/O. */
interface Subscription {
  /** The awaited promise. It is undefined if the promise was created outside this watch, such as in a cache. */
  target: WatchedPromise | undefined;
  block: Block | undefined;
}

const watched = new WeakMap<object, WatchedPromise>();
let current: IoWatch | undefined;
/**
 * The promise of the running microtask, while it is unknown what that promise waits for next. The variable is cleared
 * when the promise settles or subscribes to another promise.
 */
let unexplainedPromise: object | undefined;

const useIoHooks = sharedHooks(() => {
  current = undefined;
  return v8.promiseHooks.createHook({ init, before, after, settled });
});

/**
 * Tracks the promises that a function and its continuations create. In a runtime without promise hooks, it detects no
 * I/O.
 */
export class IoWatch {
  readonly #subscriptions = new Map<object, Subscription>();
  readonly #permits = new Set<object>();
  #newest: object | undefined;
  #unhook: (() => void) | undefined = useIoHooks();

  /** `changed` is called whenever some I/O has finished. */
  constructor(readonly changed?: () => void) {}

  /** Whether the watched function is known to await nothing but steps and waits. */
  get idle(): boolean {
    return hasHooks() && this.#pending().length === 0;
  }

  /**
   * Whether the watched function has pending I/O, and so may continue although none of its waits finishes. Queueing in
   * a limiter does not count while the function itself holds a permit.
   */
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

  /**
   * Registers a new promise. If the new promise subscribes to another promise, as with `await` or `then`, that promise
   * is `parent`.
   */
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
      // If the parent is the newest promise, it comes from a native addon. A pending async function or combinator would
      // have created a subscription of its own by now.
      const native = target?.source === "function" && parent === this.#newest;
      if (!target || native || target.source === "io" || target.source === "queue") {
        this.#subscriptions.set(promise, { target, block });
      }
    }
    this.#newest = promise;
  }

  /**
   * Records that a promise was resolved with a thenable that is not a promise, such as a query builder. That counts as
   * I/O.
   */
  followsThenable(promise: object): void {
    this.#subscriptions.set(promise, { target: undefined, block: watched.get(promise)?.block });
  }

  /** Records that a promise has settled, or has been resolved with another promise. */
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
    unexplainedPromise = undefined;
  }
  if (!isInternal()) {
    current?.made(promise, parent);
  }
}

/**
 * The hook for the start of a microtask, which runs either a subscription's callback or the job that resolves one
 * promise with another.
 */
function before(promise: object): void {
  const known = watched.get(promise);
  current = known?.watch;
  unexplainedPromise = promise;
  if (known) {
    if (known.source === "function") {
      known.source = "promise";
    }
    known.watch.ended(promise);
  }
}

function after(promise: object): void {
  if (promise === unexplainedPromise) {
    current?.followsThenable(promise);
  }
  unexplainedPromise = undefined;
  current = undefined;
}

function settled(promise: object): void {
  if (promise === unexplainedPromise) {
    unexplainedPromise = undefined;
  }
  watched.get(promise)?.watch.ended(promise);
}

function sourceOfNewPromise(): Source {
  const [maker, caller] = creatorFrames();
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

/** Returns the innermost stack frames of the code that is creating a promise. */
function creatorFrames(): NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder: { stack?: NodeJS.CallSite[] } = {};
  // Unlike an assignment, `Reflect.set` does not throw if `Error` is frozen.
  Reflect.set(Error, "stackTraceLimit", 3);
  Reflect.set(Error, "prepareStackTrace", (_: Error, frames: NodeJS.CallSite[]) => frames);
  Error.captureStackTrace(holder, init);
  const frames = Array.isArray(holder.stack) ? holder.stack : [];
  Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return frames.filter((frame) => frame.getFileName() !== "node:internal/promise_hooks");
}
