/** Node, Deno and Bun run the same package. None of them shows a token to a stranger. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

import { Authority, tokenFor } from "./authority.js";
import { Mock } from "./mocks.js";
import { REPOSITORY, SECURE } from "./places.js";
import { SecureMaster } from "./secure.js";

const HELLO = fileURLToPath(new URL("hello.js", import.meta.url));
const installed = (name: string): string => join(REPOSITORY, ".tools", "runtimes", "node_modules", ".bin", name);
const MEMBERS = fileURLToPath(new URL("learned.js", import.meta.url));
const runtimes = {
  node: [process.execPath],
  deno: [installed("deno"), "run", "--allow-all", "--no-lock"],
  bun: [installed("bun")],
};

/** Runs the program, and returns what it has printed. */
function hello([program, ...flags]: string[], settings: Record<string, string>, file = HELLO): Promise<string> {
  const env = { ...process.env, ...settings };
  return new Promise((resolve) => {
    execFile(program!, [...flags, file], { env, timeout: 60_000 }, (_, stdout, stderr) => resolve(stdout + stderr));
  });
}

let secure: SecureMaster;
before(async () => {
  secure = await SecureMaster.open(SECURE);
});
after(() => secure.close());

const ours = new Authority();
const other = new Authority();

for (const [name, runtime] of Object.entries(runtimes)) {
  const skip = existsSync(runtime[0]!) ? false : `${name} is not installed: check.sh does it`;

  test(`${name} speaks with a master that it knows by a token`, { skip }, async () => {
    const token = secure.token(name, "submit:hello", "work:hello");
    assert.match(await hello(runtime, { TASKRAFT_HTTP: secure.address, TASKRAFT_TOKEN: token }), /^results 2,3,4$/m);
  });

  test(`${name} checks the cluster of a learned member, and keeps the connection`, { skip }, async (t) => {
    const given = await Mock.open(({ requests }) => (requests.some(({ path }) => path === "/next") ? [503, { reason: "STOPPING" }] : [200, {}]));
    const learned = await Mock.open((_, { port }) => [200, { port }]);
    for (const server of [given, learned]) {
      t.after(() => server.close());
      server.headers = { "Taskraft-Cluster": "ours", "Taskraft-Members": learned.address };
    }
    assert.equal(await hello(runtime, { TASKRAFT_HTTP: given.address }, MEMBERS), "the same connection\n");
  });

  test(`${name} sends no token to a server that only pretends`, { skip }, async (t) => {
    for (const tls of [other.server(), other.server({ ca: ours.pem })]) {
      const server = await Mock.open(() => [200, { id: "7" }], tls);
      t.after(() => server.close());
      const stranger = { TASKRAFT_HTTP: server.address, TASKRAFT_TOKEN: tokenFor(ours.pin) };
      assert.match(await hello(runtime, stranger), /no master of/);
      assert.match(await hello(runtime, { ...stranger, TASKRAFT_CA_FILE: ours.file }), /no master of/);
      assert.equal(server.requests.length + server.statusReads, 0);
    }
  });
}
