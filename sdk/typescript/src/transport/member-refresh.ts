/** Keeping an idle client up to date with the members of its cluster. */

import { clearTimeout, setTimeout } from "node:timers";

import { now } from "../core/pause.js";

const REFRESH = 1.5; // seconds without a response before the members are asked for
const DORMANT = 120; // seconds without a call before a client stops holding connections for that
const REFRESH_DORMANT = 15;

/** A client's view of the masters. */
export interface Refreshable {
  /** Asks for the members. */
  refresh(dormant: boolean): Promise<void>;
}

/** A timer that keeps neither the process nor its client alive. */
export class Refresher {
  readonly #client: WeakRef<Refreshable>;
  #timer: NodeJS.Timeout | undefined;
  #called = 0;
  #refreshed = 0;

  constructor(client: Refreshable) {
    this.#client = new WeakRef(client);
  }

  /** Notes the response to a call, and has the client refreshed from now on. */
  heard(): void {
    this.#called = this.#refreshed = now();
    if (!this.#timer) {
      this.#arm();
    }
  }

  /** Leaves the client alone until its next call. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #arm(): void {
    this.#timer = setTimeout(() => void this.#look(), 1000);
    this.#timer.unref();
  }

  async #look(): Promise<void> {
    const timer = this.#timer;
    const client = this.#client.deref();
    const dormant = now() - this.#called > DORMANT;
    if (now() - this.#refreshed >= (dormant ? REFRESH_DORMANT : REFRESH)) {
      this.#refreshed = now();
      await client?.refresh(dormant);
    }
    if (client && this.#timer === timer) {
      this.#arm();
    }
  }
}
