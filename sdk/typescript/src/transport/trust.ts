/**
 * TLS with masters: whom to believe, and why.
 *
 * A cluster's certificates are signed by a CA that no machine knows. A token names that CA by its
 * pin: the first 16 bytes of the SHA-256 of its public key. So the CA's certificate may come from
 * anybody. It is taken from the server's own chain, compared with the pin, and from then on it is
 * the only root that is trusted. Only then is anything said.
 *
 * A cluster's CA signs only for masters, so the host name does not matter. Any other CA, such as a
 * proxy's, also signs for other sites, and gets ordinary TLS with the real host name.
 */

import { createHash, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { connect, type ConnectionOptions, type DetailedPeerCertificate, type TLSSocket } from "node:tls";

import { NotTrusted } from "../core/errors.js";
import { decodeText } from "../core/textfile.js";
import { connected } from "./connected.js";
import { type Address, pinOf, type Settings, trustedProxies } from "./settings.js";
import { toBase32 } from "./token.js";

export const ZONE = ".taskraft.internal"; // PIN.taskraft.internal asks for the certificate of that key

const PEM = /-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----/gs;
const HANDSHAKE_REJECTED = /^(ERR_SSL_|EPROTO$|ECONNRESET$)/; // as by a proxy that does not know the server name

/** Knows by which certificates masters prove themselves. */
export class Trust {
  readonly #pin: Buffer | undefined;
  readonly #own: ConnectionOptions; // what this program shows
  readonly #proxies: string[];
  #clusterCas: string[] = []; // none, with a pin: they are yet to be fetched
  readonly #otherCas: string[] = []; // none, without a pin: the system's CAs are trusted
  readonly #wasPinned = new Map<string, boolean>(); // how each server was last verified
  readonly #verifiedByName = new Set<string>();

  constructor(settings: Settings) {
    const own = settings.certFile ? decodeText(readFileSync(settings.certFile), settings.certFile) : undefined;
    this.#own = own ? { cert: own, key: own } : {};
    this.#pin = pinOf(settings);
    this.#proxies = trustedProxies(settings);
    if (settings.caFile) {
      const authorities = decodeText(readFileSync(settings.caFile), settings.caFile).match(PEM);
      if (!authorities) {
        throw new TypeError(`${settings.caFile} has no certificate`);
      }
      for (const ca of authorities) {
        if (!isClusterCa(ca)) {
          this.#otherCas.push(ca);
        } else if (!this.#pin || this.#pin.equals(pinOfCa(ca))) {
          this.#clusterCas.push(ca); // two, while a cluster changes its key
        }
      }
      if (this.#clusterCas[0]) {
        this.#pin = pinOfCa(this.#clusterCas[0]);
      } else if (this.#pin && this.#proxies.length === 0) {
        const fix = "add the output of taskraft key ca, or for a proxy set TASKRAFT_TRUST_PROXY";
        throw new NotTrusted(`${settings.caFile} is the CA of another cluster than the token: ${fix}`);
      }
    }
  }

  /** Opens a TLS connection to a master of the cluster, or to the certified owner of a host name. */
  async connect(to: Address, signal: AbortSignal): Promise<TLSSocket> {
    try {
      return await this.#connect(to, signal);
    } catch (e) {
      // An outage: a proxy that is starting shows a default certificate.
      const isOutage = e instanceof NotTrusted && this.#verifiedByName.has(to.text);
      throw isOutage ? new Error(`no longer shows a valid certificate (${e.message})`) : e;
    }
  }

  async #connect(to: Address, signal: AbortSignal): Promise<TLSSocket> {
    if (this.#proxies.includes(to.host)) {
      return this.#handshake(to, signal, false);
    }
    if (this.#pin && this.#clusterCas.length === 0) {
      this.#clusterCas = [await this.#fetchCa(to, this.#pin)];
    }
    if (this.#clusterCas.length === 0 || this.#otherCas.length === 0) {
      return this.#handshake(to, signal, this.#pin !== undefined);
    }
    // Each kind of CA needs its own server name, and so its own handshake.
    const pinned = this.#wasPinned.get(to.text) ?? true;
    try {
      return await this.#handshake(to, signal, pinned);
    } catch (e) {
      if (!(e instanceof NotTrusted) && !HANDSHAKE_REJECTED.test((e as NodeJS.ErrnoException).code ?? "")) {
        throw e;
      }
    }
    const socket = await this.#handshake(to, signal, !pinned);
    this.#wasPinned.set(to.text, !pinned);
    return socket;
  }

  async #handshake({ host, port, text }: Address, signal: AbortSignal, pinned: boolean): Promise<TLSSocket> {
    const socket = connect({ ...this.#own, ...this.#verification(host, pinned), host, port, ALPNProtocols: ["http/1.1"] });
    socket.setNoDelay(true);
    try {
      await connected(socket, "secureConnect", signal);
    } catch (e) {
      const { code = "", message } = e as NodeJS.ErrnoException;
      const stranger = socket.authorizationError || /CERT|SIGNATURE/.test(code); // the latter in Deno
      const hint = this.#pin || this.#otherCas.length > 0 ? "" : ": set TASKRAFT_CA_FILE (taskraft key ca)";
      if (stranger && this.#proxies.includes(host)) {
        throw new NotTrusted(`cannot verify the proxy ${text}: ${message}: add its CA to TASKRAFT_CA_FILE`);
      }
      throw stranger ? new NotTrusted(`${text} is no master of this cluster: ${message}${hint}`) : e;
    }
    if (!pinned) {
      this.#verifiedByName.add(text);
    }
    return socket;
  }

  /** A CA that was given is enforced, even if NODE_TLS_REJECT_UNAUTHORIZED=0 was set for another library. */
  #verification(host: string, pinned: boolean): ConnectionOptions {
    if (pinned) {
      const servername = toBase32(this.#pin!) + ZONE;
      return { servername, ca: this.#clusterCas, rejectUnauthorized: true, checkServerIdentity: () => undefined };
    }
    const name = isIP(host) ? {} : { servername: host };
    if (this.#otherCas.length > 0) {
      return { ...name, ca: this.#otherCas, rejectUnauthorized: true };
    }
    return this.#proxies.includes(host) ? { ...name, rejectUnauthorized: true } : name;
  }

  /** Takes the CA that the pin names out of the server's chain, and says nothing to it. */
  async #fetchCa({ host, port, text }: Address, pin: Buffer): Promise<string> {
    const socket = connect({ host, port, servername: toBase32(pin) + ZONE, rejectUnauthorized: false });
    await connected(socket, "secureConnect");
    const ca = chain(socket.getPeerCertificate(true)).find((pem) => pinOfCa(pem).equals(pin));
    socket.destroy();
    if (!ca) {
      throw new NotTrusted(`${text} is no master of the cluster that the token is for: if it is a proxy that may see the token, set TASKRAFT_TRUST_PROXY=${host}`);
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

/** Reports whether a CA is a cluster's, which is named after its own pin. */
function isClusterCa(pem: string): boolean {
  const { subject = "" } = new X509Certificate(pem);
  return subject.includes(`taskraft cluster ${toBase32(pinOfCa(pem))}`);
}

/** Returns the pin of a certificate's public key. */
export function pinOfCa(pem: string): Buffer {
  const key = new X509Certificate(pem).publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(key).digest().subarray(0, 16);
}
