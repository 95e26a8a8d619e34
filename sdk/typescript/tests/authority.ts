/** CAs and certificates in the form that clusters have, made with openssl. */

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import type { ServerOptions } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { crc32c, PREFIX, toBase32 } from "../dist/transport/token.js";
import { pinOfCa, ZONE } from "../dist/transport/trust.js";

/** Returns the line of a token for the cluster with this pin. */
export function tokenFor(pin: Buffer, secret = 7): string {
  const content = Buffer.concat([Buffer.alloc(16, secret), pin]);
  const sum = Buffer.alloc(4);
  sum.writeUInt32BE(crc32c(content));
  return PREFIX + toBase32(Buffer.concat([content, sum]));
}

/** The CA of a cluster that does not exist, or of a company. */
export class Authority {
  readonly #directory = mkdtempSync(join(tmpdir(), "taskraft-ca-"));
  readonly file = join(this.#directory, "ca.pem");
  readonly pem: string;
  readonly pin: Buffer;

  constructor({ company = false } = {}) {
    this.#openssl("req -x509 -nodes -subj /CN=ca -days 2 -keyout ca.key -out ca.pem", true);
    this.pin = pinOfCa(readFileSync(this.file, "utf8"));
    if (!company) {
      const subject = `/CN=taskraft cluster ${toBase32(this.pin)}`;
      execFileSync("openssl", ["req", "-x509", "-subj", subject, "-days", "2", "-key", "ca.key", "-out", "ca.pem"], { cwd: this.#directory });
    }
    this.pem = readFileSync(this.file, "utf8");
  }

  /** Returns what a server of this cluster shows: its certificate and, unless another is given, its CA's. */
  server({ name = toBase32(this.pin) + ZONE, ca = this.pem, usage = "serverAuth" } = {}): ServerOptions {
    writeFileSync(join(this.#directory, "names"), `subjectAltName=DNS:${name}\nextendedKeyUsage=${usage}`);
    this.#openssl("req -nodes -subj /CN=n1 -keyout leaf.key -out leaf.csr", true);
    this.#openssl("x509 -req -in leaf.csr -CA ca.pem -CAkey ca.key -days 2 -extfile names -out leaf.pem");
    const [cert, key] = ["leaf.pem", "leaf.key"].map((name) => readFileSync(join(this.#directory, name), "utf8"));
    return { cert: cert + ca, key: key! };
  }

  #openssl(command: string, key = false): void {
    const curve = key ? ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"] : [];
    execFileSync("openssl", [...command.split(" "), ...curve], { cwd: this.#directory, stdio: "pipe" });
  }
}
