/** Whom the token is shown to, and who is believed to be a master. */

import assert from "node:assert/strict";
import { chmodSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import type { ServerOptions } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { createSecureContext } from "node:tls";

import { call, NotTrusted, Refused, type Settings, task, Worker } from "taskraft";
import { Masters } from "../dist/transport/masters.js";
import { Proof } from "../dist/transport/proof.js";
import { readToken, toBase32 } from "../dist/transport/token.js";
import { pinOfCa, ZONE } from "../dist/transport/trust.js";
import { Authority, tokenFor } from "./authority.js";
import { Mock, type Said } from "./mocks.js";
import { SECURE } from "./places.js";
import { SecureMaster } from "./secure.js";

const DONE: Said = [200, { id: "7" }];
const ours = new Authority();
const other = new Authority();
const token = tokenFor(ours.pin);

async function serve(t: TestContext, tls: ServerOptions): Promise<Mock> {
  const mock = await Mock.open(() => DONE, tls);
  t.after(() => mock.close());
  return mock;
}

function masters(mock: Mock, trust: Partial<Settings>): Masters {
  return new Masters({ masters: [mock.address], ...trust }, 5);
}

for (const trust of [{ token }, { token, caFile: ours.file }]) {
  const how = trust.caFile ? "with a CA file" : "by its pin";
  test(`a token is sent to its cluster, ${how}`, async (t) => {
    const server = await serve(t, ours.server());
    const call = masters(server, trust);
    assert.deepEqual([await call.get("/"), await call.get("/")], [DONE![1], DONE![1]]);
    assert.deepEqual(new Set(server.requests.map((r) => r.headers.authorization)), new Set([`Bearer ${token}`]));
  });

  // The second one shows our CA's certificate, which everybody can have, behind one that this did not sign.
  for (const [who, tls] of Object.entries({ another: other.server(), "a pretended": other.server({ ca: ours.pem }) })) {
    test(`a token is not sent to ${who} cluster, ${how}`, async (t) => {
      const server = await serve(t, tls);
      const refused = masters(server, trust).change("POST", "/v1/tasks", { secret: 1 });
      await assert.rejects(refused, (e) => e instanceof NotTrusted && /no master of/.test(e.message));
      assert.equal(server.requests.length + server.statusReads, 0);
    });
  }
}

test("the CA of another cluster is refused", () => {
  assert.throws(() => new Masters({ masters: ["a:1"], token, caFile: other.file }), /another cluster/);
});

test("a CA file may have two CAs, while a cluster changes its key", async (t) => {
  const both = join(mkdtempSync(join(tmpdir(), "taskraft-")), "both.pem");
  writeFileSync(both, other.pem + ours.pem);
  const server = await serve(t, ours.server());
  for (const trust of [{}, { token }]) {
    assert.deepEqual(await masters(server, { caFile: both, ...trust }).get("/"), DONE![1]);
  }
});

const JWT = `eyJhbGciOiJFUzI1NiJ9.e30.${"s".repeat(86)}`;

function caFileWith(...authorities: Authority[]): string {
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-")), "ca.pem");
  writeFileSync(file, authorities.map(({ pem }) => pem).join(""));
  return file;
}

for (const given of ["company", "both", "both and a token"]) {
  test(`other CAs get ordinary TLS: ${given}`, async (t) => {
    const company = new Authority({ company: true });
    const caFile = given === "company" ? caFileWith(company) : caFileWith(company, ours);
    const reaches = async (tls: ServerOptions, host = "localhost"): Promise<boolean> => {
      const server = await serve(t, tls);
      server.address = server.address.replace("127.0.0.1", host);
      const client = masters(server, { token: given.includes("token") ? token : JWT, caFile });
      await client.get("/").catch((e) => assert.ok(e instanceof NotTrusted, e));
      return server.requests.length + server.statusReads > 0;
    };
    const proxy = company.server({ name: "localhost" });
    assert.ok(await reaches({ ...proxy, SNICallback: (name, done) => done(name === "localhost" ? null : new Error("no such site")) }));
    assert.ok(await reaches(proxy));
    assert.equal(await reaches(ours.server()), given !== "company");
    assert.ok(!(await reaches(proxy, "127.0.0.1")));
    assert.ok(!(await reaches(company.server({ name: "wiki.example" }))));
    assert.ok(!(await reaches(company.server({ name: toBase32(ours.pin) + ZONE }))));
  });
}

test("the default certificate of a restarting proxy is an outage", async (t) => {
  const company = new Authority({ company: true });
  const fallback = createSecureContext(company.server({ name: "default.example" }));
  let handshakes = 0;
  const proxy: ServerOptions = {
    ...company.server({ name: "localhost" }),
    SNICallback: (_, done) => done(null, [2, 3].includes(++handshakes) ? fallback : undefined),
  };
  const server = await Mock.open(({ requests }) => (requests.length === 1 ? undefined : DONE), proxy);
  t.after(() => server.close());
  server.address = server.address.replace("127.0.0.1", "localhost");
  assert.deepEqual(await masters(server, { token: JWT, caFile: caFileWith(company) }).get("/"), DONE[1]);
  assert.ok(handshakes >= 4);
  assert.equal(server.requests.length, 2);
});

test("a token is not sent to a second cluster in the CA file, whatever the environment says", async (t) => {
  process.env.NODE_TLS_REJECT_UNAUTHORIZED = "0";
  t.after(() => delete process.env.NODE_TLS_REJECT_UNAUTHORIZED);
  const server = await serve(t, other.server());
  await assert.rejects(masters(server, { token, caFile: caFileWith(other, ours) }).get("/"), NotTrusted);
  assert.equal(server.requests.length + server.statusReads, 0);
});

test("only a JWT may be world-readable", () => {
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-")), "token");
  for (const [text, mode] of [[token, 0o644], ["a.b.c", 0o644], [JWT, 0o666]] as const) {
    writeFileSync(file, text);
    chmodSync(file, mode);
    assert.throws(() => readToken(file), /chmod 600/);
  }
  chmodSync(file, 0o644);
  assert.equal(readToken(file), JWT);
  assert.throws(() => readToken(JWT), /the secret itself/);
});

test("a call with an expired JWT waits for a new one, if there is a file", async (t) => {
  const files = { tokenFile: join(mkdtempSync(join(tmpdir(), "taskraft-")), "token"), caFile: ours.file };
  const expired = { reason: "TOKEN_EXPIRED" };
  writeFileSync(files.tokenFile, JWT);
  const proof = new Proof({ masters: ["a:1"], ...files });
  const { trust } = proof;
  let count = 0;
  const server = await Mock.open((_, { headers }) => {
    if (++count === 3) {
      writeFileSync(files.tokenFile, `${JWT}new`);
    }
    return headers.authorization?.endsWith("new") ? DONE : [401, expired];
  }, ours.server());
  t.after(() => server.close());
  assert.deepEqual(await masters(server, files).change("POST", "/"), DONE![1]);
  const [first, ...retries] = server.requests.map(({ headers }) => ({ ...headers, authorization: "" }));
  assert.deepEqual(retries, [first, first, first]); // with the same call number
  assert.equal(proof.look(), `${JWT}new`);
  assert.equal(proof.trust, trust); // connections are kept with it

  await assert.rejects(masters(server, { token: JWT, caFile: ours.file }).get("/"), expired);
  assert.equal(count, 5);

  writeFileSync(files.tokenFile, JWT);
  await assert.rejects(masters(server, files).get("/", { patience: 0.1 }), expired);
});

test("a token that was renewed is taken from its file", async (t) => {
  const tokenFile = join(mkdtempSync(join(tmpdir(), "taskraft-")), "token");
  const renewed = tokenFor(ours.pin, 8);
  writeFileSync(tokenFile, `\ufeff${token}\r\n`, { mode: 0o600, encoding: "utf16le" }); // as PowerShell writes it
  const server = await Mock.open((_, { headers }) => {
    writeFileSync(tokenFile, renewed);
    return headers.authorization === `Bearer ${renewed}` ? DONE : [401, { reason: "TOKEN_REMOVED" }];
  }, ours.server());
  t.after(() => server.close());
  assert.deepEqual(await masters(server, { tokenFile }).get("/"), DONE![1]);
  assert.equal(server.requests.length, 2);
});

test("a proxy that rejects the token gets the renewed one", async (t) => {
  const tokenFile = join(mkdtempSync(join(tmpdir(), "taskraft-")), "token");
  const renewed = tokenFor(ours.pin, 8);
  writeFileSync(tokenFile, token, { mode: 0o600 });
  const server = await Mock.open((_, { headers }) => {
    writeFileSync(tokenFile, renewed);
    return headers.authorization === `Bearer ${renewed}` ? DONE : [401, {}];
  }, ours.server());
  t.after(() => server.close());
  assert.deepEqual(await masters(server, { tokenFile }).get("/"), DONE![1]);
  assert.equal(server.requests.length, 2);
});

test("a server without TLS is named", async (t) => {
  const server = await Mock.open(() => DONE);
  t.after(() => server.close());
  await assert.rejects(masters(server, { token }).get("/", { patience: 0 }), /speaks plain text, but .* asks for TLS/);
  assert.equal(server.requests.length + server.statusReads, 0);
});

test("another kind of token goes only to servers that the system trusts", async (t) => {
  const server = await serve(t, ours.server({ name: "127.0.0.1" }));
  await assert.rejects(masters(server, { token: "of-a-proxy" }).get("/"), NotTrusted);
  assert.equal(server.requests.length + server.statusReads, 0);
});

test("who may call masters cannot stand between them and others", async (t) => {
  const server = await serve(t, ours.server({ usage: "clientAuth" }));
  await assert.rejects(masters(server, { token }).get("/"), NotTrusted);
  assert.equal(server.requests.length + server.statusReads, 0);
});

test("a master with a cluster key", async (t) => {
  const secure = await SecureMaster.open(SECURE);
  const { master, address } = secure;
  t.after(() => secure.close());

  await t.test("lets a certificate in", async () => {
    assert.ok((await master.client.submit(call("a"))).id > 0);
  });
  await t.test("lets a token in that names it, and no other", async () => {
    const queue = { queue: "tls" };
    const change = (token: string): Promise<unknown> =>
      new Masters({ masters: [address], token }).change("POST", "/v1/tasks", call("b", 1, queue).spec());
    await change(secure.token("ci", "submit:tls"));
    const unknown = tokenFor(pinOfCa(readFileSync(secure.caFile, "utf8")));
    await assert.rejects(change(unknown), (e) => e instanceof Refused && e.status === 401);
  });
  await t.test("gives tasks to a worker", async () => {
    const next = task("next", { queue: "next" }, (n: number) => n + 1);
    const worker = new Worker([next], { client: master.client, log: () => undefined });
    const tasks = await master.client.submitMany(Array.from({ length: 20 }, (_, n) => next.call(n)));
    const results = await Promise.all(tasks.map((task) => task.result({ timeout: 30 })));
    assert.deepEqual(results, Array.from({ length: 20 }, (_, n) => n + 1));
    await worker.stop();
  });
});

test("the previous JWT is used while the masters lack the key of a new one", () => {
  const dir = mkdtempSync(join(tmpdir(), "taskraft-"));
  const files = { tokenFile: join(dir, "token"), caFile: join(dir, "ca.pem") };
  writeFileSync(files.tokenFile, `${JWT}new`);
  writeFileSync(files.caFile, `\ufeff${readFileSync(ours.file, "utf8")}`, "utf16le");
  const proof = new Proof({ masters: ["a:1"], ...files });
  proof.accepted = JWT;
  assert.ok(!proof.replace(`${JWT}new`, false));
  assert.ok(proof.replace(`${JWT}new`, true));
  assert.equal(proof.token(), JWT);
  assert.ok(proof.replace(JWT, true));
  assert.ok(!proof.replace(proof.token(), true));
});
