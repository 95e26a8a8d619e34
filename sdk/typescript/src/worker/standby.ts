/**
 * Keeps a worker's session alive while the event loop is blocked.
 *
 * One standby thread serves all workers of the process. The thread sends a heartbeat only when a worker's own heartbeat
 * is overdue.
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

/** The standby thread, and the number of sessions (`Keeper` objects) that use it. */
let running: { thread: threads.Worker; users: number } | undefined;
let lastKey = 0;

/** Keeps the session of one worker in one cluster alive, through the standby thread. */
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

  /** Passes the worker's current TTL, identity and cluster members to the standby thread. */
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

  /** Whether the standby thread has been started for this keeper. */
  get runs(): boolean {
    return this.#shared !== undefined;
  }

  /**
   * Sends the session's final report through the standby thread. It blocks the event loop for up to `patience` seconds,
   * so that no handler continues during the report.
   */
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
  // NODE_OPTIONS is cleared, so that the application's loaders and instrumentation do not run in this thread.
  const env = { ...process.env, NODE_OPTIONS: "" };
  const workerData = { source: EMBEDDED, clock: { now: now(), date: Date.now() } };
  // Reflect hides the call from bundlers, which would mistake the source code for a file name.
  const thread: threads.Worker = Reflect.construct(threads.Worker, [BOOT, { eval: true, execArgv: [], env, workerData }]);
  thread.on("error", failed).unref();
  return { thread, users: 0 };
}
