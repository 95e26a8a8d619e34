/** Wraps a WebSocket that carries one JSON object in each message, and detects a master that stops responding. */

import type { Socket } from "node:net";
import { clearInterval, setInterval } from "node:timers";

import { Refused } from "../core/errors.js";
import { onAbort } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Waiting } from "./liveness.js";

// How long a stream may be without data before a ping is sent. A busy stream and an idle stream each have their own
// limit. The pings are needed behind a proxy, where other requests may reach other masters, and so say nothing about
// this stream's master.
const BUSY_PING_SECONDS = 2;
const IDLE_PING_SECONDS = 10;
/** A stream without any data for this long is presumed dead, because pings would have produced data. */
const STALE_SECONDS = 30;

/** The part of an open client of ws that a stream uses. It is declared here so that applications need no @types/ws. */
export interface WsClient {
  on(event: "message", listener: (data: Buffer) => void): unknown;
  on(event: "close" | "error", listener: () => void): unknown;
  send(text: string): void;
  ping(): void;
  terminate(): void;
}

/** A stream of messages to and from a master. */
export class WebSocket {
  /** The seconds to wait for any data after a ping, before the stream is closed. */
  pongTime = 2;
  /** The index of the master to which the stream is connected. */
  at = 0;
  /** Registers the stream with the liveness checks of its master. It is called when the stream becomes busy. */
  attend: (() => Waiting) | undefined;
  readonly #client: WsClient;
  readonly #socket: Socket;
  /** The messages that have arrived before `read` was called. */
  readonly #early: Buffer[] = [];
  #reader: { receive: (message: Json) => void; closed: () => void } | undefined;
  #closed = false;
  // `#quiet` and `#sincePing` count only the seconds in which the event loop has run, so that a blocked event loop does
  // not close the stream.
  #quiet = 0;
  #sincePing: number | undefined;
  /** The time of the last data. It uses the wall clock, which also advances while the machine is suspended. */
  #heard = Date.now();
  #waiting: Waiting | undefined;
  #refusal: Refused | undefined;

  /** Wraps an open client of ws. `socket` is that client's underlying connection. */
  constructor(client: WsClient, socket: Socket) {
    this.#client = client;
    this.#socket = socket;
    client.on("message", (data) => this.#deliver(data));
    client.on("error", () => this.close());
    client.on("close", () => this.close());
    // Any bytes count as a sign of life, because a large message can take longer than `pongTime`.
    socket.on("data", () => this.#noteData());
  }

  /**
   * Passes each message to `receive` until the stream closes. Returns the master's error, if the master has sent an
   * error.
   */
  read(receive: (message: Json) => void): Promise<Refused | undefined> {
    return new Promise((resolve) => {
      if (this.#closed) {
        return resolve(undefined);
      }
      const pinger = setInterval(() => this.#tick(), 1000).unref();
      const closed = (): void => {
        clearInterval(pinger);
        this.busy = false;
        resolve(this.#refusal);
      };
      this.#reader = { receive, closed };
      this.#early.splice(0).forEach((data) => this.#deliver(data));
    });
  }

  /**
   * Marks the stream as busy or idle. A busy stream keeps the process alive, and is closed if its master fails a
   * liveness check.
   */
  set busy(busy: boolean) {
    if (busy && Date.now() - this.#heard > 1000 * STALE_SECONDS) {
      // The process was frozen, as serverless functions are, so the connection is probably dead.
      this.close();
    }
    if (busy && !this.#closed) {
      this.#socket.ref();
      if (!this.#waiting) {
        this.#waiting = this.attend?.();
        onAbort(this.#waiting?.left, () => this.close());
      }
    } else {
      this.#socket.unref();
      this.#waiting?.end(false);
      this.#waiting = undefined;
    }
  }

  /** Sends a message. A string is taken to be encoded JSON. */
  send(message: Json | string): void {
    if (!this.#closed) {
      this.#client.send(typeof message === "string" ? message : JSON.stringify(message));
    }
  }

  /** Closes the connection without a closing handshake, which a silent master would not answer. */
  close(): void {
    if (!this.#closed) {
      this.#closed = true;
      this.#client.terminate();
      this.#reader?.closed();
    }
  }

  #tick(): void {
    this.#quiet++;
    if (this.#sincePing !== undefined) {
      this.#sincePing++;
      if (this.#sincePing >= this.pongTime) {
        this.close();
      }
    } else if (this.#quiet >= (this.#waiting ? BUSY_PING_SECONDS : IDLE_PING_SECONDS)) {
      this.#sincePing = 0;
      this.#client.ping();
    }
  }

  #noteData(): void {
    this.#quiet = 0;
    this.#sincePing = undefined;
    this.#heard = Date.now();
    this.#waiting?.heard();
  }

  #deliver(data: Buffer): void {
    if (this.#closed) {
      return; // ws still emits the messages that it read before the close
    }
    if (!this.#reader) {
      this.#early.push(data);
      return;
    }
    try {
      const message: Json = JSON.parse(data.toString());
      if (message.error) {
        this.#refusal = new Refused(message.error.status ?? 500, message.error);
        this.close();
      } else {
        this.#reader.receive(message);
      }
    } catch {
      this.close(); // the reader opens a new stream
    }
  }
}
