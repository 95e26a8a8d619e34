/** Sending the messages of a batch: as one request, or over a WebSocket if a proxy limits the size of requests. */

import { NoMaster, Refused } from "../core/errors.js";
import { onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Masters } from "./masters.js";
import { UNAVAILABLE } from "./proxy-responses.js";
import type { Limit } from "./timeouts.js";
import type { WebSocket } from "./websocket.js";

const TRIES = 5; // of a WebSocket that breaks
const STORE_TIME = 20; // seconds. The master answers no ping while it stores the batch.

/** Returns the response. The batch must have an idempotency key. */
export async function sendBatch(masters: Masters, messages: string[], limit: Limit): Promise<Json> {
  let tooLarge: Refused;
  try {
    return (await masters.call("POST", "/v1/batches", messages.join("\n"), { contentType: "application/x-ndjson", limit })).json();
  } catch (e) {
    if (!(e instanceof Refused) || e.status !== 413 || e.reason) {
      throw e;
    }
    tooLarge = e;
  }
  for (let tries = 0; tries < TRIES; tries++) {
    await pause(0.1 * tries, limit.signal);
    const socket = await masters.socket("/v1/batches", { limit });
    if (!socket) {
      throw tooLarge;
    }
    const answer = await stream(socket, messages, limit);
    if (answer) {
      return answer;
    }
  }
  throw new NoMaster("the WebSocket for a large batch keeps breaking", true);
}

/** Returns the response, or undefined if another try may get one. */
async function stream(socket: WebSocket, messages: string[], { signal }: Limit): Promise<Json | undefined> {
  let answer: Json | undefined;
  const detach = onAbort(signal, () => socket.close());
  socket.busy = true;
  socket.pongTime = STORE_TIME;
  const ended = socket.read((message) => {
    answer = message;
    socket.close();
  });
  [...messages, "{}"].forEach((message) => socket.send(message));
  const refusal = await ended;
  detach();
  signal?.throwIfAborted();
  if (refusal && !UNAVAILABLE.has(refusal.status) && refusal.reason !== "OVERLOADED") {
    throw refusal;
  }
  return answer;
}
