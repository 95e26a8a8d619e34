/** One connection to a master. */

import * as net from "node:net";

import { connected } from "./connected.js";
import type { Address } from "./settings.js";
import type { Trust } from "./trust.js";

/** The present user of a connection. */
export interface Receiver {
  /** An error that it throws closes the connection. */
  data(data: Buffer): void;
  closed(why: Error): void;
}

/** A socket that passes from request to request, and perhaps on to a stream. */
export class Connection {
  receiver: Receiver | undefined;
  /** It has carried a request before. */
  reused = false;
  closed = false;
  /** The cluster id that a learned address has reported on this connection. */
  cluster = "";
  /** The bytes of an upload that the socket has yet to get. */
  unsent = 0;

  private constructor(
    readonly socket: net.Socket,
    readonly trust: Trust | undefined,
  ) {
    socket.on("data", (data: Buffer) => {
      try {
        this.receiver?.data(data);
      } catch (e) {
        this.close(e as Error);
      }
    });
    socket.on("error", (e) => this.close(e));
    socket.on("end", () => this.close());
    socket.on("close", () => this.close());
  }

  /** Connects. With TLS it returns only after the master has proved itself: nothing is sent before. */
  static async open(address: Address, trust: Trust | undefined, signal: AbortSignal): Promise<Connection> {
    if (trust) {
      return new Connection(await trust.connect(address, signal), trust);
    }
    const socket = net.connect({ host: address.host, port: address.port, noDelay: true });
    await connected(socket, "connect", signal);
    return new Connection(socket, trust);
  }

  /** Closes the connection, and tells its user why. */
  close(why?: Error): void {
    if (!this.closed) {
      this.closed = true;
      this.socket.destroy();
      this.receiver?.closed(why ?? Object.assign(new Error("the connection is closed"), { code: "ECONNRESET" }));
    }
  }
}
