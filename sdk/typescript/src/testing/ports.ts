/** Reserves loopback ports for the masters that tests start. */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

const host = "127.0.0.1";

/** A reserved port on which nothing listens yet. */
export interface Reservation {
  readonly port: number;
  release(): void;
}

/**
 * Reserves a free port, so that a parallel test cannot get it while its master is not running.
 *
 * An accepted connection stays open on the port. The operating system then assigns the port to no other socket,
 * while a server that asks for it by number can still listen there.
 */
export async function reservePort(): Promise<Reservation> {
  const server = await listen(0);
  const { port } = server.address() as AddressInfo;
  const ends: Socket[] = [];
  try {
    await new Promise<void>((resolve, reject) => {
      const keep = (end: Socket): void => void ends.push(end.on("error", reject).unref());
      server.once("error", reject).once("connection", (accepted) => resolve(keep(accepted)));
      keep(connect({ port, host }));
    });
  } finally {
    // The close is not awaited, because it completes only when the connection closes.
    server.close();
  }
  const release = (): void => ends.forEach((end) => end.destroy());
  // On some systems the open connection would block the master too, so the reservation is released there.
  await mustBeFree(port).catch(release);
  return { port, release };
}

/** Rejects if another server listens on the port. */
export async function mustBeFree(port: number): Promise<void> {
  await once((await listen(port)).close(), "close");
}

async function listen(port: number): Promise<Server> {
  const server = createServer().listen({ port, host });
  await once(server, "listening");
  return server;
}
