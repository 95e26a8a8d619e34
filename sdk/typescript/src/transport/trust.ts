/**
 * TLS with masters: whom to believe, and why.
 *
 * A cluster's certificates are signed by a CA that no machine knows. A token names that CA by its
 * pin: the first 16 bytes of the SHA-256 of its public key. So the CA's certificate may come from
 * anybody. It is taken from the server's own chain, compared with the pin, and from then on it is
 * the only root that is trusted. Only then is anything said.
 */

import { createHash, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { connect, type ConnectionOptions, type DetailedPeerCertificate } from "node:tls";

import { NotTrusted } from "../core/errors.js";
import { decodeText } from "../core/textfile.js";
import { connected } from "./connected.js";
import { type Address, pinOf, type Settings } from "./settings.js";
import { toBase32 } from "./token.js";

export const ZONE = ".taskraft.internal"; // PIN.taskraft.internal asks for the certificate of that key

const PEM = /-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----/gs;

/** Knows by which certificates masters prove themselves. */
export class Trust {
  readonly #pin: Buffer | undefined;
  readonly #own: ConnectionOptions; // what this program shows
  #authorities: string[] | undefined; // nobody else is believed; none: those of the system are

  constructor(settings: Settings) {
    const own = settings.certFile ? readFileSync(settings.certFile) : undefined;
    this.#own = own ? { cert: own, key: own } : {};
    this.#pin = pinOf(settings);
    if (settings.caFile) {
      const authorities = decodeText(readFileSync(settings.caFile)).match(PEM);
      if (!authorities) {
        throw new TypeError(`${settings.caFile} has no certificate`);
      }
      const pins = authorities.map((pem) => pinOfCa(pem)); // two, while a cluster changes its key
      if (this.#pin && !pins.some((pin) => pin.equals(this.#pin!))) {
        throw new NotTrusted(`${settings.caFile} is the CA of another cluster than the token`);
      }
      this.#pin ??= pins[0];
      this.#authorities = authorities;
    }
  }

  /** What to add to the error for a certificate that is not trusted. */
  get hint(): string {
    return this.#pin ? "" : ": set TASKRAFT_CA_FILE (taskraft key ca)";
  }

  /** Returns how to connect to a master so that it has to prove itself. */
  async options(to: Address): Promise<ConnectionOptions> {
    if (!this.#pin) {
      return { ...this.#own, ...(isIP(to.host) ? {} : { servername: to.host }) };
    }
    this.#authorities ??= [await this.#fetchCa(to, this.#pin)];
    return {
      ...this.#own,
      servername: toBase32(this.#pin) + ZONE,
      ca: this.#authorities,
      checkServerIdentity: () => undefined, // they sign for nobody but masters, whatever the name
    };
  }

  /** Takes the CA that the pin names out of the server's chain, and says nothing to it. */
  async #fetchCa({ host, port, text }: Address, pin: Buffer): Promise<string> {
    const socket = connect({ host, port, servername: toBase32(pin) + ZONE, rejectUnauthorized: false });
    await connected(socket, "secureConnect");
    const ca = chain(socket.getPeerCertificate(true)).find((pem) => pinOfCa(pem).equals(pin));
    socket.destroy();
    if (!ca) {
      throw new NotTrusted(`${text} is no master of the cluster that the token is for`);
    }
    return ca;
  }
}

/** Returns the certificates behind the server's own, as PEM. */
function chain(leaf: DetailedPeerCertificate): string[] {
  const found: string[] = [];
  let last = leaf;
  while (last.issuerCertificate && last.issuerCertificate !== last) {
    last = last.issuerCertificate;
    found.push(new X509Certificate(last.raw).toString());
  }
  return found;
}

/** Returns the pin of a certificate's public key. */
export function pinOfCa(pem: string): Buffer {
  const key = new X509Certificate(pem).publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(key).digest().subarray(0, 16);
}
