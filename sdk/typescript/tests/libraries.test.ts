/** What the SDK leaves to libraries: WebSockets, with the oldest and the newest ws, and the decoding of text files. */

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { Client, Keys } from "taskraft";
import { Master } from "taskraft/testing";
import { Clusters } from "../dist/client/clusters.js";
import { decodeText } from "../dist/core/textfile.js";
import { MASTER, PACKAGE, TASKRAFT } from "./places.js";
import { installInto, run } from "./projects.js";

const manifest = (directory: string) => JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));

// A worker that has no WebSocket polls, and so does a wait for a result. Node's channel shows such requests.
const PROGRAM = `
import { subscribe } from "node:diagnostics_channel";
import { task, Worker } from "taskraft";

const paths = new Set();
subscribe("http.client.request.start", ({ request }) => paths.add(/:(work|watch|poll|wait)\\b/.exec(request.path)?.[1]));
const echo = task("echo", (text) => text);
const worker = new Worker([echo], { log() {} });
const text = "ü".repeat(20_000);
console.log((await echo.run(text)) === text, [...paths].filter(Boolean).sort().join(), "require" in globalThis);
await worker.stop();
`;

for (const ws of ["ws-oldest", "ws"]) {
  test(`a worker and a client stream with ws ${manifest(join(PACKAGE, "node_modules", ws)).version}`, async (t) => {
    const master = await Master.open({ program: TASKRAFT, port: MASTER });
    t.after(() => master.close());
    const directory = mkdtempSync(join(tmpdir(), "taskraft-ws-"));
    installInto(directory, ws);
    writeFileSync(join(directory, "program.mjs"), PROGRAM);
    assert.equal(await run(directory, [process.execPath, "program.mjs"], { TASKRAFT_HTTP: master.http }), "true watch,work false\n");
  });
}

test("importing the package does not load Node's fetch engine", async () => {
  const program = 'await import("taskraft"); console.log(process.moduleLoadList.filter((name) => name.includes("undici")).length)';
  assert.equal(await run(PACKAGE, [process.execPath, "--input-type=module", "-e", program], {}), "0\n");
});

test("the oldest ws of the tests is the oldest that the package accepts", () => {
  assert.equal(manifest(PACKAGE).dependencies.ws.replace("x", "0.0"), manifest(join(PACKAGE, "node_modules", "ws-oldest")).version);
});

test("the types do not refer to ws, so applications need no @types/ws", () => {
  const files = readdirSync(join(PACKAGE, "dist"), { recursive: true, encoding: "utf8" }).filter((file) => /\.d\.c?ts$/.test(file));
  assert.deepEqual(files.filter((file) => /["']ws["']/.test(readFileSync(join(PACKAGE, "dist", file), "utf8"))), []);
});

const TEXT = "Grüße 🙂\r\n";
const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");
const utf32 = (text: string): Buffer => Buffer.from(Uint32Array.from(text, (letter) => letter.codePointAt(0)!).buffer);

test("UTF-8, and UTF-16 with a byte order mark, give the same text", () => {
  for (const data of [Buffer.from(TEXT), Buffer.from(`\ufeff${TEXT}`), utf16(`\ufeff${TEXT}`), utf16(`\ufeff${TEXT}`).swap16()]) {
    assert.equal(decodeText(data, "a.txt"), TEXT);
  }
});

test("any other encoding is rejected with the name of the file", () => {
  const others = [Buffer.from("Grüße", "latin1"), utf16("token"), utf16("token").swap16(), utf32("\ufefftoken"), utf32("\ufefftoken").swap32()];
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-text-")), "file");
  const readers = [
    ...["tokenFile", "caFile", "certFile"].map((setting) => () => new Client({ masters: ["https://127.0.0.1:1"], [setting]: file })),
    () => Clusters.read(file),
    () => Keys.read(file),
  ];
  for (const data of others) {
    writeFileSync(file, data, { mode: 0o600 });
    for (const read of readers) {
      assert.throws(read, { name: "TypeError", message: `${file} is not UTF-8 text: save it as UTF-8` });
    }
  }
});
