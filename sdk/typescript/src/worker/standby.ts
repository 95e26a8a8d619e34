/**
 * Keeping a session alive while the event loop is blocked.
 *
 * One thread serves all workers of the process. It sends a heartbeat only when the worker's own is overdue.
 */

import * as threads from "node:worker_threads";

import { EMBEDDED } from "../core/embedded.js";
import { SUPERVISION } from "../core/feature.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Identity } from "./identity.js";
import { Vitals } from "./shared-state.js";
import type { Order, Session } from "./standby-thread.js";

const BOOT = `
const { parentPort, workerData } = require("node:worker_threads");
new Function("require", workerData.source)(require)("worker/standby-thread.js").keep(parentPort, workerData.clock);`;

/** The thread, and how many keepers use it. */
let running: { thread: threads.Worker; users: number } | undefined;
let lastKey = 0;

/** Has the session of one worker in one cluster kept alive. */
export class Keeper {
  readonly vitals = new Vitals();
  readonly #key = ++lastKey;
  #shared: typeof running;
  #session: Session | undefined;

  constructor(readonly me: Identity) {
    const failed = (e: Error): void => me.log(`heartbeats depend on the event loop, because their thread has failed: ${e.message}`);
    try {
      this.#shared = running ??= start(failed);
      this.#shared.users++;
    } catch (e) {
      failed(e as Error);
    }
  }

  /** Passes on what has changed about the worker. */
  update(): void {
    const { masters, id, boot, ttl } = this.me;
    this.vitals.ttl = ttl;
    this.vitals.supervises = this.me.level >= SUPERVISION;
    const { roster } = masters;
    if (boot !== this.#session?.boot || roster !== this.#session.roster) {
      const { masters: addresses, token = "", tokenFile = "", caFile = "", certFile = "", trustProxy = "" } = masters.settings;
      const settings = { masters: [...addresses], token, tokenFile, caFile, certFile, trustProxy };
      this.#session = { settings, roster, id, boot, memory: this.vitals.memory };
      this.#post({ key: this.#key, session: this.#session });
    }
  }

  /** Whether the thread has started. */
  get runs(): boolean {
    return this.#shared !== undefined;
  }

  /** Has the thread send the session's last report. It blocks the event loop meanwhile, so that no handler continues. */
  reportBlocking(body: Json, patience: number): void {
    const sent = new Int32Array(new SharedArrayBuffer(4));
    this.#post({ key: this.#key, session: this.#session, report: { body, patience, sent } });
    Atomics.wait(sent, 0, 0, 1000 * patience);
  }

  close(): void {
    this.#post({ key: this.#key });
    if (this.#shared && --this.#shared.users === 0) {
      void this.#shared.thread.terminate();
      running = undefined;
    }
    this.#shared = undefined;
  }

  #post(order: Order): void {
    this.#shared?.thread.postMessage(order);
  }
}

function start(failed: (e: Error) => void): NonNullable<typeof running> {
  // The program's loaders and instrumentation are not for this thread.
  const env = { ...process.env, NODE_OPTIONS: "" };
  const workerData = { source: EMBEDDED, clock: { now: now(), date: Date.now() } };
  // Reflect hides the call from bundlers, which would take the code for the name of a file.
  const thread: threads.Worker = Reflect.construct(threads.Worker, [BOOT, { eval: true, execArgv: [], env, workerData }]);
  thread.on("error", failed).unref();
  return { thread, users: 0 };
}
