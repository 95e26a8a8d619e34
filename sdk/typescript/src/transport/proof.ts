/** What proves to the masters who calls, and to the caller that they are masters. */

import { readFileSync } from "node:fs";

import { log } from "../core/log.js";
import { now } from "../core/pause.js";
import { addressesOf, pinOf, type Settings, withToken } from "./settings.js";
import { Trust } from "./trust.js";

const LOOK_EVERY = 10; // seconds between two looks at the files

/** The token, certificate and CA of a client. It follows their files while the program runs. */
export class Proof {
  /** undefined: plain text is spoken. */
  trust: Trust | undefined;
  /** The token of the last successful request. */
  accepted = "";
  #token = "";
  #fallback = ""; // sent instead of the file's token, until the next look
  #content = ""; // what `trust` was made from: a new token alone keeps it, and so the connections
  #next = now() + LOOK_EVERY;
  #why = ""; // what is in the files is of no use now

  constructor(readonly settings: Settings) {
    this.#read();
  }

  /** Returns the token to send, or nothing. */
  token(): string {
    return now() < this.#next ? this.#fallback || this.#token : this.look();
  }

  /**
   * Tells whether there is another token to try after a 401. A new JWT gets TOKEN_EXPIRED until the masters have its
   * signing key. The previous one is usually valid for that long.
   */
  replace(rejected: string, expired: boolean): boolean {
    if (rejected === this.accepted) {
      this.accepted = "";
    }
    if (this.look() !== rejected) {
      return true;
    }
    this.#fallback = expired ? this.accepted : "";
    return this.#fallback !== "";
  }

  /** Reads the files now, and returns the token to send. */
  look(): string {
    this.#next = now() + LOOK_EVERY;
    this.#fallback = "";
    try {
      if (this.#read()) {
        log("a new token, certificate or CA is used from now on");
      }
      this.#why = "";
    } catch (e) {
      const why = (e as Error).message; // it may be written just now
      if (why !== this.#why) {
        log(`the former token, certificate and CA stay in use: ${why}`);
      }
      this.#why = why;
    }
    return this.#token;
  }

  /** Takes what the files have, and tells whether it is new. */
  #read(): boolean {
    const settings = withToken(this.settings);
    const files = [settings.caFile, settings.certFile].map((file) => (file ? readFileSync(file, "latin1") : ""));
    const content = [pinOf(settings)?.toString("hex"), ...files].join("\n");
    if (content !== this.#content) {
      this.trust = addressesOf(settings).some((address) => address.tls) ? new Trust(settings) : undefined;
    } else if (settings.token === this.#token) {
      return false;
    }
    this.#content = content;
    this.#token = settings.token ?? "";
    return true;
  }
}
