/**
 * Sends the messages of a batch in one request, and falls back to a WebSocket if a proxy limits the size of requests.
 */

import { NoMaster, Refused } from "../core/errors.js";
import { onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Masters } from "./masters.js";
import { UNAVAILABLE } from "./proxy-responses.js";
import type { Limit } from "./timeouts.js";
import type { WebSocket } from "./websocket.js";

/** How many WebSockets are tried before the submit fails. */
const MAX_TRIES = 5;
/** The time to wait for a pong. It is long, because the master answers no ping while it stores the batch. */
const STORE_TIMEOUT_SECONDS = 20;

/**
 * Sends a batch, and returns the masters' response. The batch must have an idempotency key, because it may be sent more
 * than once.
 */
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
  for (let tries = 0; tries < MAX_TRIES; tries++) {
    await pause(0.1 * tries, limit.signal);
    const socket = await masters.socket("/v1/batches", { limit });
    if (!socket) {
      throw tooLarge;
    }
    const answer = await sendOverSocket(socket, messages, limit);
    if (answer) {
      return answer;
    }
  }
  throw new NoMaster("the WebSocket for a large batch keeps breaking", true);
}

/** Sends a batch over one WebSocket. Returns the response, or undefined after a failure that a retry may overcome. */
async function sendOverSocket(socket: WebSocket, messages: string[], { signal }: Limit): Promise<Json | undefined> {
  let answer: Json | undefined;
  const detach = onAbort(signal, () => socket.close());
  socket.busy = true;
  socket.pongTime = STORE_TIMEOUT_SECONDS;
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
