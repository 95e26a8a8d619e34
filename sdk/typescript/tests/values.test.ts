/** Values, tokens and settings: what needs no master. */

import assert from "node:assert/strict";
import { chmodSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";

import * as v from "valibot";
import { z } from "zod";

import { call, Client, fromEnvironment, task } from "taskraft";
import { cut } from "../dist/core/describe.js";
import { addressesOf, pinOf, withToken } from "../dist/transport/settings.js";
import { crc32c, pinOfToken, PREFIX, toBase32 } from "../dist/transport/token.js";
import { decode, encode } from "../dist/core/values.js";
import { Attempt } from "../dist/handler/attempt.js";
import { OutputBuffer } from "../dist/handler/output-buffer.js";
import { Live } from "../dist/handler/live.js";
import { Slots } from "../dist/worker/slots.js";
import { Table } from "../dist/worker/table.js";

// The bytes 0 to 31 with their checksum, as the masters write them.
const TOKEN = PREFIX + "aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypunxlzjy";
const JSON_TYPE = "application/json";

function sent(value: unknown): unknown {
  return decode(encode(value), JSON_TYPE);
}

test("values take the form of Go's package task", () => {
  assert.deepEqual(sent({ at: new Date(0), raw: new Uint8Array([255, 0]), part: Buffer.from("a") }), {
    at: "1970-01-01T00:00:00.000Z",
    raw: "/wA=",
    part: "YQ==",
  });
  assert.deepEqual(sent([new Set([1]), new Map([["a", null]]), undefined]), [[1], { a: null }, null]);
  assert.equal(encode(undefined), undefined);
  assert.equal(sent(null), null);
  assert.throws(() => encode({ n: NaN }), /NaN has no form/);
  assert.throws(() => encode(() => 1), /function has no form/);
  assert.throws(() => encode(1n), TypeError);
});

test("a person's payload may have no content type, or parameters in it", () => {
  const data = Buffer.from('{"n":1}').toString("base64");
  assert.deepEqual(decode(data), { n: 1 });
  assert.deepEqual(decode(data, "Application/JSON; charset=utf-8"), { n: 1 });
  assert.throws(() => decode(data, "text/plain"), /content type "text\/plain", want application\/json/);
});

test("schemas of several libraries check the input", async () => {
  const zod = task("a", { input: z.object({ n: z.number().default(3) }) }, ({ n }) => n);
  const valibot = task("b", { input: v.object({ n: v.pipe(v.string(), v.transform(Number)) }) }, ({ n }) => n + 1);
  assert.deepEqual(await zod.read({}), { n: 3 });
  assert.deepEqual(await valibot.read({ n: "7" }), { n: 7 });
  await assert.rejects(async () => zod.read({ n: "x" }), /^TypeError: n: .*expected number/);
  await assert.rejects(async () => valibot.read({}), /n: /);
});

test("types follow from the schema and the handler", () => {
  const send = task("send", { input: z.object({ to: z.string() }) }, async ({ to }) => ({ at: new Date(), to }));
  const tick = task("tick", () => undefined);
  const plain = task("plain", ({ n }: { n: number }) => n);
  const check = async (): Promise<void> => {
    const { at, to }: { at: string; to: string } = await send.run({ to: "a" });
    await tick.run();
    const n: number = await plain.run({ n: 1 });
    // @ts-expect-error: the input has a field `to`
    await send.run({ too: "a" });
    // @ts-expect-error: the input is missing
    await plain.run();
    // @ts-expect-error: there is no such option
    send.using({ priorty: 1 });
    void [at, to, n];
  };
  assert.equal(typeof check, "function"); // the compiler has checked it
});

test("options have the names of the API", () => {
  const later = call("b", 1, { delay: "5m", backoff: [0.5, "10m"], labels: { tenant: 7 }, after: [3, { id: 4 }] });
  const spec = call("a", undefined, { queue: "q", timeout: 90, runAt: new Date(0), onSuccess: [later] }).spec();
  assert.deepEqual(spec, {
    kind: "a",
    queue: "q",
    timeout: "90s",
    runAt: "1970-01-01T00:00:00.000Z",
    onSuccess: [
      {
        kind: "b",
        payload: "MQ==",
        contentType: JSON_TYPE,
        delay: "5m",
        backoff: { base: "0.5s", max: "10m" },
        labels: { tenant: "7" },
        after: ["3", "4"],
      },
    ],
  });
});

test("tokens name their cluster", () => {
  assert.deepEqual([...pinOfToken(TOKEN)], Array.from({ length: 16 }, (_, i) => i + 16));
  assert.equal(toBase32(Buffer.from("foobar")), "mzxw6ytboi");
  assert.equal(crc32c(Buffer.from("123456789")), 0xe3069283);
  for (const damaged of [TOKEN.slice(0, -1), `${TOKEN.slice(0, -1)}a`, TOKEN.replace("aaaq", "aaba"), `${TOKEN}!`]) {
    assert.throws(() => pinOfToken(damaged), /damaged/);
  }
  assert.throws(() => pinOfToken(`tkkey1_${TOKEN.slice(7)}`), /begins with/);
});

test("addresses of masters", () => {
  const read = (masters: string[], token = ""): string[] => addressesOf({ masters, token }).map((a) => a.text);
  assert.deepEqual(read(["a:1", "http://b:2/", "https://c", "[::1]:3", "d:80"]), [
    "http://a:1",
    "http://b:2",
    "https://c:443",
    "http://[::1]:3",
    "http://d:80",
  ]);
  assert.deepEqual(read(["a:1"], "t"), ["https://a:1"]);
  const wrong = ["a", "a:0", "a:99999", "ftp://a:1", "http://a:1/?v=1", "http://me:secret@a:1", "me:secret@a:x", ""];
  for (const bad of wrong) {
    assert.throws(() => read([bad]), (e: Error) => e instanceof TypeError && !e.message.includes("secret"), bad);
  }
  assert.throws(() => read([]), /no master/);
  assert.throws(() => read(["http://a:1"], "t"), /for https/);
});

test("no error has the user information or the query of an address", () => {
  const addresses = [
    "http://secret:123/secret@host:0",
    "http://secret:0/secret@host",
    "http://secret:12?34@host",
    "ftp://secret:12/secret@host",
    "secret,x:secret@host:1",
    "host:1?key=secret",
  ];
  const isDiscreet = (e: Error): boolean => e instanceof TypeError && !inspect(e).includes("secret");
  for (const address of addresses) {
    for (const settings of [fromEnvironment({ TASKRAFT_HTTP: address }), { masters: address }, { masters: [address, 1] }, address]) {
      assert.throws(() => new Client(settings as any).masters, isDiscreet, address);
    }
  }
});

test("settings of the environment", () => {
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-")), "token");
  writeFileSync(file, `# of ci\n${TOKEN}\n`, { mode: 0o600 });
  const found = fromEnvironment({ TASKRAFT_HTTP: "a:1, b:2", TASKRAFT_TOKEN_FILE: file });
  assert.deepEqual([found.masters, withToken(found).token], [["a:1", "b:2"], TOKEN]);
  assert.equal(pinOf(withToken(found))?.length, 16);
  assert.deepEqual(addressesOf(found).map((a) => a.tls), [true, true]);
  assert.throws(() => withToken({ ...found, token: "t" }), /want one of them/);
  assert.throws(() => withToken({ masters: [], token: "t", certFile: "c" }), /want one of them/);
  assert.throws(() => withToken({ masters: [], token: `tkkey1_${TOKEN.slice(7)}` }), /cluster key/);
  assert.throws(() => withToken({ masters: [], tokenFile: TOKEN }), /the secret itself/);
  chmodSync(file, 0o644);
  assert.throws(() => withToken(found), /every user may use the token: chmod 600/);
  assert.throws(() => fromEnvironment({ TASKRAFT_TOKEN: "" }), /TASKRAFT_TOKEN: set but empty/);
  assert.deepEqual(fromEnvironment({ TASKRAFT_CA_FILE: "" }), fromEnvironment({}));
  assert.throws(() => fromEnvironment({ TASKRAFT_MASTERS: "a:7400" }), /TASKRAFT_HTTP is missing/);
  assert.equal(addressesOf(fromEnvironment({}))[2]?.port, 7422);
});

test("live output keeps its end, and sends what no master has", () => {
  const output = new OutputBuffer(false);
  output.sent([], 0, 1); // the masters store none of it
  output.write(Buffer.alloc(100_000, "a"), false);
  const first = output.take(1e6);
  assert.equal(first[0]?.offset, 100_000 - 65_536);
  output.write(Buffer.from("b"), false);
  output.sent(first, 0, 1);
  const second = output.take(1e6);
  assert.deepEqual(second, [{ offset: 100_000, stderr: false, data: Uint8Array.of(98) }]);
  output.sent(second, 0, 1);
  const live = new Live({ task: "1", fence: "2" });
  live.progress({ fraction: 0.5 }, "half\n");
  live.sent = live.latest;
  assert.equal(live.fresh || output.unsent, false);
  live.again();
  output.leaderIs(2);
  assert.equal(live.fresh && live.latest?.message, "half ");
  assert.equal(output.take(1e6)[0]?.data.length, 65_536);
  assert.equal(cut("aä", 2), "a");
});

test("a handler that does not end keeps its slot", () => {
  const table = new Table(new Slots(2));
  const assigned = ["1", "2", "3", "4"].map((n) => ({ task: n, fence: n, broadcast: n === "3" ? "9" : undefined }));
  const attempts = assigned.map((assignment) => Reflect.construct(Attempt, [assignment])); // its members are internal
  const [deaf, second, broadcast, third] = attempts;
  table.take([deaf]);
  assert.equal(table.room(), 2); // the masters know what holds the slots
  deaf.stop("cancelled");
  assert.equal(table.room(), 1);
  assert.deepEqual(table.excess(table.take([second, broadcast])), []);
  assert.equal(table.room(), 0);
  assert.deepEqual(table.excess(table.take([third])), [third]);
  assert.deepEqual(table.held(), ["1", "2", "3", "4"]);
});

test("texts around the size of the encoder's buffer stay whole", () => {
  for (let length = 1360; length < 1370; length++) {
    assert.equal(sent("€".repeat(length)), "€".repeat(length));
  }
});
