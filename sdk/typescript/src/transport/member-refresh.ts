/** Keeps an idle client's list of cluster members up to date. */

import { clearTimeout, setTimeout } from "node:timers";

import { now } from "../core/pause.js";

/** The members are refreshed after this time without a response. */
const REFRESH_INTERVAL_SECONDS = 1.5;
/**
 * After this time without a call, a client is dormant: it refreshes less often, and closes its connections in between.
 */
const DORMANT_AFTER_SECONDS = 120;
const DORMANT_REFRESH_INTERVAL_SECONDS = 15;

/** A client's view of the masters. */
export interface Refreshable {
  /** Requests the current members from a master. If `dormant` is true, the connections are closed afterwards. */
  refresh(dormant: boolean): Promise<void>;
}

/** Refreshes a client's members periodically. Its timer keeps neither the process nor the client alive. */
export class Refresher {
  readonly #client: WeakRef<Refreshable>;
  #timer: NodeJS.Timeout | undefined;
  #called = 0;
  #refreshed = 0;

  constructor(client: Refreshable) {
    this.#client = new WeakRef(client);
  }

  /** Records that a call has received a response, and starts the periodic refresh if it is not running. */
  heard(): void {
    this.#called = this.#refreshed = now();
    if (!this.#timer) {
      this.#arm();
    }
  }

  /** Stops refreshing until the client's next call. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #arm(): void {
    this.#timer = setTimeout(() => void this.#refreshIfDue(), 1000);
    this.#timer.unref();
  }

  async #refreshIfDue(): Promise<void> {
    const timer = this.#timer;
    const client = this.#client.deref();
    const dormant = now() - this.#called > DORMANT_AFTER_SECONDS;
    if (now() - this.#refreshed >= (dormant ? DORMANT_REFRESH_INTERVAL_SECONDS : REFRESH_INTERVAL_SECONDS)) {
      this.#refreshed = now();
      await client?.refresh(dormant);
    }
    if (client && this.#timer === timer) {
      this.#arm();
    }
  }
}
