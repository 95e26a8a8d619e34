/** A WebSocket that carries one JSON object in each message, and notices a silent master. */

import type { Socket } from "node:net";
import { clearInterval, setInterval } from "node:timers";

import { Refused } from "../core/errors.js";
import { onAbort } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Waiting } from "./liveness.js";

// Seconds without any data before a ping. Behind a proxy only the stream itself can show that its master has gone
// silent: other requests take other ways.
const QUIET = 2;
const QUIET_IDLE = 10;
const STALE = 30; // seconds without any data, which pings would have brought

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
  /** Seconds after a ping without any data, after which the stream is closed. */
  pongTime = 2;
  /** The index of the master. */
  at = 0;
  /** Has the master's liveness watched. */
  attend: (() => Waiting) | undefined;
  readonly #client: WsClient;
  readonly #socket: Socket;
  readonly #early: Buffer[] = []; // messages that have arrived before `read`
  #reader: { receive: (message: Json) => void; closed: () => void } | undefined;
  #closed = false;
  // These count the seconds in which the event loop has run, so that a blocked loop closes no stream.
  #quiet = 0;
  #sincePing: number | undefined;
  #heard = Date.now(); // the wall clock also advances while the machine is suspended
  #waiting: Waiting | undefined;
  #refusal: Refused | undefined;

  /** `socket` is the connection of `client`. */
  constructor(client: WsClient, socket: Socket) {
    this.#client = client;
    this.#socket = socket;
    client.on("message", (data) => this.#deliver(data));
    client.on("error", () => this.close());
    client.on("close", () => this.close());
    socket.on("data", () => this.#noteData()); // a large message can take longer than `pongTime`
  }

  /** Passes messages on until the stream ends. Returns the master's error, if it has sent one. */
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

  /** While a stream is busy it keeps the process alive, and it is closed if its master goes silent. */
  set busy(busy: boolean) {
    if (busy && Date.now() - this.#heard > 1000 * STALE) {
      this.close(); // the process was frozen, as serverless functions are, and the connection is probably dead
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

  /** Sends a message, which may be encoded already. */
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
    } else if (this.#quiet >= (this.#waiting ? QUIET : QUIET_IDLE)) {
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
      return; // ws still emits the messages that it had read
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
