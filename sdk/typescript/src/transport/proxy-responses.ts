/** Distinguishes a master's responses from the responses of a proxy or another server. */

import { Refused } from "../core/errors.js";
import type { Answer } from "./wire.js";

/** The HTTP statuses after which another master, or the same master a little later, may succeed. */
export const UNAVAILABLE = new Set([502, 503, 504]);
export const BUSY = new Set([408, 429]);
/** The HTTP statuses for a request that exceeds a proxy's size limit, so that a retry cannot succeed. */
export const TOO_LARGE = new Set([413, 414, 431]);
const NOT_SUPPORTED = new Set([501, 505]);
const OPENING_BRACE = 0x7b;

/**
 * Reports whether a response comes from a master. The header Taskraft-Cluster does not suffice, because some responses
 * of a master lack it.
 */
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

/** Reports whether a proxy's HTTP status means that the server behind the proxy is down or busy. */
export function isBackendFailure(status: number): boolean {
  return BUSY.has(status) || (status >= 500 && !NOT_SUPPORTED.has(status));
}

/** Reports whether a response suggests that a proxy has a rule against the request. */
export function isBlocked(answer: Answer, path: string): boolean {
  return !isFromMaster(answer, path) && !isBackendFailure(answer.status);
}

/** Returns the error for a response that does not come from a master. `who` is the address that has responded. */
export function proxyError({ status }: Answer, who: string): Refused {
  const cause = TOO_LARGE.has(status) ? ", the request exceeds the proxy's size limit" : "";
  return new Refused(status, { detail: `${who} is no master, or a proxy has answered for it: HTTP status ${status}${cause}` });
}
