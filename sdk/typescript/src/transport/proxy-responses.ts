/** Telling a master's answer from the answer of a proxy or another server. */

import { Refused } from "../core/errors.js";
import type { Answer } from "./wire.js";

export const UNAVAILABLE = new Set([502, 503, 504]); // another master, or the same one a little later, may do better
export const BUSY = new Set([408, 429]);
export const TOO_LARGE = new Set([413, 414, 431]); // the request exceeds a limit of the proxy, and always will
const NOT_SUPPORTED = new Set([501, 505]);
const OPENING_BRACE = 0x7b;

/** Reports whether a master has sent an answer. Not every answer of a master has the header Taskraft-Cluster. */
export function isFromMaster(answer: Answer, path: string): boolean {
  const { status, headers, data } = answer;
  if (status >= 300) {
    try {
      const body = answer.json();
      return typeof body.reason === "string" || "outcome" in body;
    } catch {
      return false;
    }
  }
  if ("taskraft-cluster" in headers || status === 101 || !(path.startsWith("/v1") || path === "/livez")) {
    return true;
  }
  return String(headers["content-type"]).startsWith("application/") || data[0] === OPENING_BRACE;
}

/** Reports whether a proxy's status says that there is a server behind it, which is down or busy. */
export function isBackendFailure(status: number): boolean {
  return BUSY.has(status) || (status >= 500 && !NOT_SUPPORTED.has(status));
}

/** Reports whether a proxy may have a rule against a request. */
export function isBlocked(answer: Answer, path: string): boolean {
  return !isFromMaster(answer, path) && !isBackendFailure(answer.status);
}

/** Describes the answer of anything but a master. */
export function proxyError({ status }: Answer, who: string): Refused {
  const cause = TOO_LARGE.has(status) ? ", the request exceeds the proxy's size limit" : "";
  return new Refused(status, { detail: `${who} is no master, or a proxy has answered for it: HTTP status ${status}${cause}` });
}
