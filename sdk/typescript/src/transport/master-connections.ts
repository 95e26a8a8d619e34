/** Opens and pools the connections to one master. */

import type { ClientRequestArgs } from "node:http";
import * as net from "node:net";

import { http } from "../core/http.js";
import { connected } from "./connected.js";
import type { Address } from "./settings.js";
import type { Trust } from "./trust.js";

/** The maximum number of idle connections that are retained for later requests. */
const MAX_IDLE_CONNECTIONS = 64;

/** The options of a request that is sent through a Pool. */
export interface PoolRequestArgs extends ClientRequestArgs {
  /** Opens a connection for this request. The pool calls it only if no connection is idle. */
  dial: () => Promise<net.Socket>;
}

/**
 * An HTTP agent whose requests open their own connections, so that each request's timeout and signal also bound the
 * handshake. The agent serves TLS connections too, because `https.Agent` would differ only in how it connects.
 */
export class Pool extends http.Agent {
  /** Every connection of the pool was verified with `trust`, and has reported the id `cluster` unless that is empty. */
  constructor(
    readonly trust: Trust | undefined,
    readonly cluster: string,
  ) {
    super({ keepAlive: true, maxFreeSockets: MAX_IDLE_CONNECTIONS });
  }

  override createConnection(options: ClientRequestArgs, handOver: unknown): undefined {
    // The cast is needed because Node's types require a socket even together with an error.
    const settle = handOver as (error: Error | null, socket?: net.Socket) => void;
    (options as PoolRequestArgs).dial().then((socket) => settle(null, socket), settle);
  }

  /**
   * Lets the process exit while a connection is idle. Node's default method would also send a TCP keep-alive probe
   * every second.
   */
  override keepSocketAlive(socket: net.Socket): boolean {
    socket.unref();
    return true;
  }

  /** Closes the connections that no request uses. */
  closeIdle(): void {
    for (const socket of Object.values(this.freeSockets).flat()) {
      socket?.destroy();
    }
  }

  /** Closes the idle connections now, and each busy connection when its request has finished. */
  retire(): void {
    this.maxFreeSockets = 0;
    this.closeIdle();
  }
}

/**
 * Opens a connection to a master. With TLS, it returns only after the master has proved its identity, and sends no data
 * before that.
 */
export async function openSocket(address: Address, trust: Trust | undefined, signal: AbortSignal): Promise<net.Socket> {
  if (trust) {
    return trust.connect(address, signal);
  }
  const socket = net.connect({ host: address.host, port: address.port, noDelay: true });
  await connected(socket, "connect", signal);
  return socket;
}
