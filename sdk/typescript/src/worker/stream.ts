/**
 * Manages a worker's WebSocket. Assignments and reports use the same stream, so that the leader can commit them
 * together.
 */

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

/** How long the leader may take to accept a new stream. */
const ATTACH_TIMEOUT_SECONDS = 15;
/** How long the stream stays open after a goodbye, for the leader to close it. */
const GOODBYE_TIMEOUT_SECONDS = 2;

/** Keeps a stream to the leader open for the worker's lifetime. Heartbeats and steps use separate requests. */
export class Stream {
  /**
   * Resolves when no more tasks will arrive on the stream. The value is false if the masters do not support the stream.
   * Rejects if the masters reject the worker permanently.
   */
  readonly done: Promise<boolean>;
  #finish: (streamed: boolean) => void = () => undefined;
  readonly #closed = new AbortController();
  /** The sent reports whose outcomes have not arrived, by fence. */
  readonly #sent = new Map<string, Ended>();
  #socket: WebSocket | undefined;
  /** Resolves when the current socket has closed. */
  #ended: Promise<unknown> = Promise.resolve();
  #attached = false;
  /** Whether a leader has ever accepted a socket of this stream. */
  #wasEverAttached = false;
  #draining = false;
  #keepsProcessAlive = true;
  /** The unavailable slots, as they were last reported to the leader. */
  #reportedSlots = { stuck: "", withheld: 0 };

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

  /** Whether a leader has accepted the current socket. */
  get attached(): boolean {
    return this.#attached;
  }

  /**
   * Sends reports, and returns false if the stream is down. If the stream fails before their outcomes arrive, the
   * reports return to the table.
   */
  report(ended: Ended[]): boolean {
    if (this.#attached) {
      ended.forEach((one) => this.#sent.set(one[1].body.fence, one));
      this.#socket!.send(toBody(ended));
    }
    return this.#attached;
  }

  /** Tells the leader which slots it must not fill, if those slots have changed. */
  update(): void {
    const { stuck, withheld } = this.#unavailable();
    if (this.#socket && (String(stuck) !== this.#reportedSlots.stuck || withheld !== this.#reportedSlots.withheld)) {
      this.#reportedSlots = { stuck: String(stuck), withheld };
      this.#socket.send({ stuck: { fences: stuck }, withheld });
    }
  }

  /**
   * Reconnects if the leader's information about this worker is outdated. That happens if the cluster has reached the
   * feature level `SUPERVISION` since the stream was opened, or if the standby thread has reported the worker as
   * blocked.
   */
  reattachIfOutdated(): void {
    const isOutdated = (): boolean => this.heart.isOutdated(this.intake.epoch) || (this.me.level < SUPERVISION && this.requests.allowsNow(SUPERVISION));
    if (this.#attached && isOutdated()) {
      this.#socket!.close();
    }
  }

  /** Stops taking tasks. The stream stays open for reports. */
  drain(): void {
    this.#draining = true;
    this.#socket?.send({ draining: true });
    if (!this.#socket && !this.#wasEverAttached) {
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

  /** Leaves the current socket open, but prevents reconnects. An attach after a goodbye would start a new session. */
  stopAttaching(): void {
    this.#closed.abort();
  }

  /**
   * Closes the stream. If `goodbye` is true, it first ends the session with a message on the stream. On the stream,
   * that message cannot overtake the message that has started the session.
   */
  async close(goodbye: boolean): Promise<void> {
    this.#closed.abort();
    if (goodbye) {
      this.#socket?.send({ goodbye: true });
    }
    const disarm = after(goodbye ? GOODBYE_TIMEOUT_SECONDS : 0, () => this.#socket?.close());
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
        // A rejection after the attach may concern only one report. That report is sent again in a separate request,
        // and the next attach shows whether the worker itself is rejected.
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

  /**
   * Opens the WebSocket, or returns undefined if WebSockets are not supported. A proxy without a backend fails in the
   * same way as a proxy without WebSocket support. So after a failure, a heartbeat checks that a master is reachable,
   * and the WebSocket is tried again.
   */
  async #open(signal: AbortSignal): Promise<WebSocket | undefined> {
    const open = (): Promise<WebSocket | undefined> => this.me.masters.socket("/v1/workers:work", { patience: 3, signal });
    const socket = await open();
    if (socket) {
      return socket;
    }
    try {
      await this.me.ask("heartbeat", { held: this.table.held() }, { signal });
    } catch (e) {
      // A rejection is ignored here. If it matters, the next poll gets the same rejection.
      if (!(e instanceof Refused)) {
        throw e;
      }
    }
    return open();
  }

  /** Attaches the worker to the leader, and handles messages until the stream closes. */
  async #serve(socket: WebSocket, announcement: Json | undefined): Promise<{ refusal: Refused | undefined; attached: boolean }> {
    const { me, table } = this;
    const { stuck, withheld } = this.#unavailable();
    const began = now();
    const disarm = after(ATTACH_TIMEOUT_SECONDS, () => setImmediate(() => this.#attached || socket.close()));
    const where = { host: hostname(), pid: process.pid, exit_when_done: this.exitWhenDone };
    const load = { slots: table.slots, held: table.held(), stuck, withheld };
    const attach = { worker_id: me.id, boot_id: me.boot, ...me.hello, ...announcement, ...where, ...load };
    this.#socket = socket;
    this.intake.epoch = this.heart.keeper.vitals.epoch;
    this.#reportedSlots = { stuck: String(stuck), withheld };
    socket.busy = this.#keepsProcessAlive;
    socket.send({ attach });
    // An empty message tells the leader that this worker acknowledges assignments, as #receive does.
    socket.send({});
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
      this.#attached = this.#wasEverAttached = true;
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
