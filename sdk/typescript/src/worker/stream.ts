/** A worker's WebSocket: assignments arrive on it and reports leave on it, so that both share a commit. */

import { hostname } from "node:os";
import { setImmediate } from "node:timers";

import { NoMaster, Refused } from "../core/errors.js";
import { SUPERVISION } from "../core/feature.js";
import { after, now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { WebSocket } from "../transport/websocket.js";
import type { Heart } from "./heart.js";
import type { Identity } from "./identity.js";
import type { Intake } from "./intake.js";
import { type Ended, type Table, toBody } from "./table.js";
import type { Requests } from "./workflow-requests.js";

const ATTACH_TIME = 15; // seconds
const GOODBYE_TIME = 2; // seconds

/** Keeps a stream to the leader open, as long as the worker lives. Heartbeats and steps have their own requests. */
export class Stream {
  /** Resolves when no more tasks come: with false if the masters have no stream. Rejects if they refuse for good. */
  readonly done: Promise<boolean>;
  #finish: (streamed: boolean) => void = () => undefined;
  readonly #closed = new AbortController();
  readonly #sent = new Map<string, Ended>(); // reports without an outcome, by fence
  #socket: WebSocket | undefined;
  #ended: Promise<unknown> = Promise.resolve(); // of that socket
  #attached = false;
  #once = false; // it has been attached
  #draining = false;
  #keepsProcessAlive = true;
  #told = { stuck: "", withheld: 0 }; // what the leader knows

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly heart: Heart,
    readonly intake: Intake,
    readonly requests: Requests,
    readonly exitWhenDone: boolean,
  ) {
    this.done = new Promise((resolve, reject) => {
      this.#finish = resolve;
      this.#run().catch(reject);
    });
  }

  /** Whether a leader has accepted the present socket. */
  get attached(): boolean {
    return this.#attached;
  }

  /** Sends reports, unless the stream is down. If it breaks before their outcomes, the table gets them back. */
  report(ended: Ended[]): boolean {
    if (this.#attached) {
      ended.forEach((one) => this.#sent.set(one[1].body.fence, one));
      this.#socket!.send(toBody(ended));
    }
    return this.#attached;
  }

  /** Tells the leader of slots that it must not fill, if they have changed. */
  update(): void {
    const { stuck, withheld } = this.#unavailable();
    if (this.#socket && (String(stuck) !== this.#told.stuck || withheld !== this.#told.withheld)) {
      this.#told = { stuck: String(stuck), withheld };
      this.#socket.send({ stuck: { fences: stuck }, withheld });
    }
  }

  /** Attaches again if the cluster has reached a feature level that the attach has left out, or the keeper has ended the stream's use. */
  reattachIfOutdated(): void {
    const isOutdated = (): boolean => this.heart.isOutdated(this.intake.epoch) || (this.me.level < SUPERVISION && this.requests.allowsNow(SUPERVISION));
    if (this.#attached && isOutdated()) {
      this.#socket!.close();
    }
  }

  /** Takes no more tasks. The stream stays open for reports. */
  drain(): void {
    this.#draining = true;
    this.#socket?.send({ draining: true });
    if (!this.#socket && !this.#once) {
      this.#closed.abort();
    }
    this.#finish(true);
  }

  /** Lets the process exit while the stream is open. */
  unref(): void {
    this.#keepsProcessAlive = false;
    if (this.#socket) {
      this.#socket.busy = false;
    }
  }

  /** Leaves the socket open, but opens no other. An attach after a goodbye would start a new session. */
  stopAttaching(): void {
    this.#closed.abort();
  }

  /** Closes the stream. A goodbye is said on it, where that cannot overtake the attach. */
  async close(goodbye: boolean): Promise<void> {
    this.#closed.abort();
    if (goodbye) {
      this.#socket?.send({ goodbye: true });
    }
    const disarm = after(goodbye ? GOODBYE_TIME : 0, () => this.#socket?.close());
    await this.#ended;
    disarm();
  }

  #unavailable(): { stuck: string[]; withheld: number } {
    return { stuck: this.table.stuck(), withheld: this.intake.paused > 0 ? this.table.slots : 0 };
  }

  async #run(): Promise<void> {
    const { me, intake } = this;
    const { signal } = this.#closed;
    for (let failures = 0; !signal.aborted; failures++) {
      let why: unknown;
      try {
        await this.requests.requireOldestLevel(signal);
        const socket = await this.#open(signal);
        const announcement = socket && me.announcement(await this.requests.allows(SUPERVISION));
        if (!socket || signal.aborted) {
          socket?.close();
          return this.#finish(signal.aborted);
        }
        const serving = this.#serve(socket, announcement);
        this.#ended = serving;
        const { refusal, attached } = await serving;
        if (attached && !(refusal && refusal.status < 500)) {
          failures = 0;
        }
        // A refusal after the attach may be for one report. That is sent again in a request, and the next attach
        // tells whether the worker itself is refused.
        why = refusal && refusal.status < 500 && (!attached || refusal.reason === "STREAM_REPLACED") ? refusal : undefined;
        if (!why && !signal.aborted) {
          me.masters.leave(socket.at);
        }
      } catch (e) {
        why = e;
      }
      if (signal.aborted) {
        return;
      }
      if (why instanceof Refused) {
        await intake.bear(why, signal);
      } else if (why instanceof NoMaster) {
        me.silence(why);
      } else if (why) {
        throw why;
      } else {
        await pause(Math.min(0.005 * 2 ** failures, 0.25), signal);
      }
    }
  }

  /** Opens the WebSocket. A proxy without a backend refuses it just like one that passes no WebSockets. */
  async #open(signal: AbortSignal): Promise<WebSocket | undefined> {
    const open = (): Promise<WebSocket | undefined> => this.me.masters.socket("/v1/workers:work", { patience: 3, signal });
    const socket = await open();
    if (socket) {
      return socket;
    }
    try {
      await this.me.ask("heartbeat", { held: this.table.held() }, { signal });
    } catch (e) {
      // A poll gets the same refusal, if it matters.
      if (!(e instanceof Refused)) {
        throw e;
      }
    }
    return open();
  }

  /** Attaches, and handles messages until the stream ends. */
  async #serve(socket: WebSocket, announcement: Json | undefined): Promise<{ refusal: Refused | undefined; attached: boolean }> {
    const { me, table } = this;
    const { stuck, withheld } = this.#unavailable();
    const began = now();
    const disarm = after(ATTACH_TIME, () => setImmediate(() => this.#attached || socket.close()));
    const where = { host: hostname(), pid: process.pid, exit_when_done: this.exitWhenDone };
    const load = { slots: table.slots, held: table.held(), stuck, withheld };
    const attach = { worker_id: me.id, boot_id: me.boot, ...me.hello, ...announcement, ...where, ...load };
    this.#socket = socket;
    this.intake.epoch = this.heart.keeper.vitals.epoch;
    this.#told = { stuck: String(stuck), withheld };
    socket.busy = this.#keepsProcessAlive;
    socket.send({ attach });
    socket.send({}); // promises the acknowledgements of #receive
    if (this.#draining) {
      socket.send({ draining: true });
    }
    const refusal = await socket.read((message) => this.#receive(message, began));
    disarm();
    const attached = this.#attached;
    this.#socket = undefined;
    this.#attached = false;
    table.again([...this.#sent.values()]);
    this.#sent.clear();
    return { refusal, attached };
  }

  #receive({ attached, outcomes, aborts, assignments, no_more_tasks }: Json, began: number): void {
    const { me, table, heart, intake } = this;
    if (attached) {
      this.#attached = this.#once = true;
      me.answered(attached);
      me.noteSession(attached);
      intake.answered();
      heart.attached(began);
    }
    if (outcomes) {
      const fences = (outcomes as Json[]).map(({ fence }) => fence);
      fences.forEach((fence) => this.#sent.delete(fence));
      table.settle(fences);
    }
    if (assignments) {
      if (me.needsAcknowledgement(assignments)) {
        this.#socket!.send({});
      }
      intake.start(intake.take(assignments), this.#draining);
    }
    table.abort(aborts);
    if (no_more_tasks && this.exitWhenDone) {
      this.drain();
    }
  }
}
