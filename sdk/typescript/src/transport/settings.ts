/** Where the masters are, and how they are trusted. */

import { duration, listOf, type Shape, text } from "../core/checks.js";
import type { Duration } from "../core/durations.js";
import { checkToken, PREFIX, pinOfToken, readToken } from "./token.js";

const DEFAULT_MASTERS = "127.0.0.1:7402,127.0.0.1:7412,127.0.0.1:7422";
const VARIABLES = ["HTTP", "TOKEN", "TOKEN_FILE", "CA_FILE", "CERT_FILE", "TRUST_PROXY"].map((name) => `TASKRAFT_${name}`);

/** What a client needs to know. It reads the files anew every ten seconds. */
export interface Settings {
  /**
   * HTTP addresses, host:port or URLs; one that answers is enough. Without a scheme TLS is spoken if
   * there is a token, a CA or a certificate.
   */
  masters: readonly string[];
  /** The cluster's line for this program. Only masters that have proved to be of that cluster get it. */
  token?: string;
  /** A file that has the token, instead. */
  tokenFile?: string;
  /** What `taskraft key ca` prints, or the CA of a proxy. */
  caFile?: string;
  /** What `taskraft key cert` writes. */
  certFile?: string;
  /**
   * The host names, separated by commas, of proxies that end TLS and may see the token. They are verified by name, with the
   * other CAs in `caFile` or else with the system's.
   */
  trustProxy?: string;
  /** A file that says in which cluster a queue is. It takes the place of all others. */
  clusters?: string;
  /** The default timeout of a call, in seconds or as text such as "2s". Default: 60 s. */
  timeout?: Duration;
}

/** @internal */
export const SETTINGS: Shape<Settings> = {
  masters: listOf("an array of addresses", text),
  token: text,
  tokenFile: text,
  caFile: text,
  certFile: text,
  trustProxy: text,
  clusters: text,
  timeout: duration,
};

/** One master's HTTP port. */
export interface Address {
  host: string;
  port: number;
  tls: boolean;
  /** The path below which a proxy serves the masters. */
  prefix?: string;
  /** The URL, for people. */
  text: string;
}

/** Reads TASKRAFT_CLUSTERS, or _HTTP, _TOKEN or _TOKEN_FILE, _CA_FILE, _CERT_FILE and _TRUST_PROXY. */
export function fromEnvironment(env: Record<string, string | undefined> = process.env): Settings {
  for (const name of ["TASKRAFT_CLUSTERS", ...VARIABLES]) {
    const isUnset = name === "TASKRAFT_CA_FILE" && env[name] === ""; // as for the CLI and Go
    if (env[name]?.trim() === "" && !isUnset) {
      throw new TypeError(`${name}: set but empty`);
    }
  }
  if (env.TASKRAFT_CLUSTERS) {
    const other = VARIABLES.find((name) => env[name]);
    if (other) {
      throw new TypeError(
        `${other} and TASKRAFT_CLUSTERS are set: want one of them, ` +
          "as the file has the masters and proofs of each cluster",
      );
    }
    return { masters: [], clusters: env.TASKRAFT_CLUSTERS };
  }
  if (env.TASKRAFT_MASTERS && !env.TASKRAFT_HTTP) {
    throw new TypeError(
      "TASKRAFT_HTTP is missing. TASKRAFT_MASTERS names the masters' gRPC ports; " +
        "this program needs their HTTP ports, which are two higher unless set",
    );
  }
  const masters = (env.TASKRAFT_HTTP ?? DEFAULT_MASTERS).split(",").map((m) => m.trim());
  return {
    masters: masters.filter((m) => m !== ""),
    token: env.TASKRAFT_TOKEN?.trim() ?? "",
    tokenFile: env.TASKRAFT_TOKEN_FILE ?? "",
    caFile: env.TASKRAFT_CA_FILE ?? "",
    certFile: env.TASKRAFT_CERT_FILE ?? "",
    ...(env.TASKRAFT_TRUST_PROXY ? { trustProxy: env.TASKRAFT_TRUST_PROXY } : {}),
  };
}

/** Returns the same with the token that the file has now. */
export function withToken(settings: Settings): Settings {
  const { token, tokenFile, certFile } = settings;
  if (token && tokenFile) {
    throw new TypeError("a token and a token file are given: want one of them");
  }
  if (certFile && (token || tokenFile)) {
    throw new TypeError("a token and a certificate are given: want one of them");
  }
  const found = tokenFile ? readToken(tokenFile) : (token ?? "");
  checkToken(found);
  return { ...settings, token: found, tokenFile: "" };
}

/** Returns the pin of the cluster that the token names, if it names one. */
export function pinOf(settings: Settings): Buffer | undefined {
  return settings.token?.startsWith(PREFIX) ? pinOfToken(settings.token) : undefined;
}

/** Returns the masters' addresses, and refuses those that would give the token away. */
export function addressesOf(settings: Settings): Address[] {
  const secure = Boolean(settings.token || settings.tokenFile || settings.caFile || settings.certFile);
  if (!Array.isArray(settings.masters) || settings.masters.length === 0) {
    throw new TypeError('no master given: want an array of HTTP addresses, such as { masters: ["127.0.0.1:7402"] }');
  }
  // All are checked before any is quoted, because TASKRAFT_HTTP is also split at a comma in a password.
  if (settings.masters.some((text) => /[@?#]/.test(text))) {
    throw new TypeError("a master's address has more than a host, a port and a path: want no @, ? or # (in a path, write %40 for @)");
  }
  return settings.masters.map((text) => {
    const address = parseAddress(text, secure);
    if (secure && !address.tls) {
      throw new TypeError(`${address.text}: a token or certificate is for https`);
    }
    return address;
  });
}

/** Returns the host names of `trustProxy`, which must be those of configured addresses. */
export function trustedProxies(settings: Settings): string[] {
  const names = (settings.trustProxy ?? "").split(",").map((name) => name.trim().toLowerCase()).filter(Boolean);
  const hosts = names.length > 0 ? addressesOf(settings).map(({ host }) => host) : [];
  if (!names.every((name) => hosts.includes(name))) {
    throw new TypeError(`the trusted proxy is not among the masters' addresses: want its host name, such as ${hosts[0]}`);
  }
  return names;
}

/** Reads host:port or a URL. `secure` says whether an address without a scheme uses TLS. Its errors quote the text. */
export function parseAddress(text: string, secure: boolean): Address {
  const bare = !text.includes("://");
  let url: URL;
  try {
    url = new URL(bare ? `${secure ? "https" : "http"}://${text}` : text);
  } catch {
    throw new TypeError(`master "${text}": want host:port or a URL`);
  }
  const tls = url.protocol === "https:";
  if ((!tls && url.protocol !== "http:") || url.port === "0") {
    throw new TypeError(`master "${text}": want host:port or a URL`);
  }
  if (bare && !/^[^/]*:\d+(\/|$)/.test(text)) {
    throw new TypeError(`master "${text}": the port is missing`);
  }
  const port = Number(url.port) || (tls ? 443 : 80);
  const prefix = url.pathname.replace(/\/+$/, "");
  return {
    host: url.hostname.replace(/^\[|\]$/g, ""),
    port,
    tls,
    ...(prefix ? { prefix } : {}),
    text: `${url.protocol}//${url.hostname}:${port}${prefix}`,
  };
}
