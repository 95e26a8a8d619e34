/** End-to-end payload encryption. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { call, CannotDecrypt, type Client, connect, Keys, RequestRejected, type StandardSchema, task, TaskDead, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { decodeContent } from "../dist/core/values.js";
import { Siv } from "../dist/sealed/siv.js";
import { all } from "./mocks.js";
import { MASTER, REPOSITORY, TASKRAFT } from "./places.js";

const SEALED = "application/vnd.taskraft.sealed";
const directory = mkdtempSync(join(tmpdir(), "taskraft-sealed-"));
const hex = (text: string): Buffer => Buffer.from(text, "hex");
const log = (): void => undefined;
let master: Master;
let client: Client;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
});
after(() => master.close());

function newKeys(name: string): string {
  execFileSync(TASKRAFT, ["key", "sealing", join(directory, name)], { stdio: "pipe" });
  return join(directory, name);
}

test("AES-SIV has the example of RFC 5297, A.1", () => {
  const siv = new Siv(hex("fffefdfcfbfaf9f8f7f6f5f4f3f2f1f0f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff"));
  const [plain, associated] = [hex("112233445566778899aabbccddee"), hex("101112131415161718191a1b1c1d1e1f2021222324252627")];
  const sealed = siv.encrypt(plain, associated);
  assert.equal(sealed.toString("hex"), "85632d07c6e8f37f950acd320a2ecc9340c02b9690c4dc04daef7f6afe5c");
  assert.deepEqual([siv.decrypt(sealed, associated), siv.decrypt(sealed, plain)], [plain, undefined]);
});

test("the bytes are those of Go's golden test, which Python has too", () => {
  const go = readFileSync(join(REPOSITORY, "sealed", "golden_test.go"), "utf8");
  const file = join(directory, "golden.json");
  writeFileSync(file, `\ufeff${/goldenKeys = `(.*?)`/s.exec(go)![1]}`, { mode: 0o600 });
  const keys: any = Keys.read(file); // seal and open are internal
  const rows = [...go.matchAll(/\{purpose(Payload|Result), "[\\x\d]+(\d)", "(\w*)", "(\w+)", plaintext\{(?:data: \[\]byte\(.(.*).\), contentType: "(.*)")?\}\}/g)];
  assert.equal(rows.length, 3);
  for (const [, purpose, key, queue, want, text = "", type = ""] of rows) {
    const role = purpose!.toLowerCase();
    const plain = { data: Buffer.from(text).toString("base64"), type, key: Number(key) };
    const sealed = keys.seal(role, { queue, kind: "send" }, plain);
    assert.equal(Buffer.from(sealed.data, "base64").toString("hex"), want);
    assert.deepEqual(keys.open(role, { queue, kind: "send" }, sealed), plain);
    assert.throws(() => keys.open(role, { queue, kind: "other" }, sealed), { name: "CannotDecrypt", reason: "damaged" });
  }
});

test("the masters see no payload, step or result", async (t) => {
  const keys = Keys.read(newKeys("all.json"));
  const shout = task("shout", { queue: "secret", keys }, (word?: string) => word?.toUpperCase());
  const flow = task("flow", { queue: "secret", keys }, async (word: string, { step, callTask, waitSignal }) => {
    const first = await step("first", () => `${word}!`);
    const loud = await callTask("shout", call<string>("shout", first, { queue: "secret" }));
    return [first, loud, await waitSignal("go")];
  });
  const worker = new Worker([shout, flow], { log });
  t.after(() => worker.stop());
  const running = await flow.using({ onSuccess: [call("shout", "after", { queue: "secret" })] }).submit("psst");
  for await (const { task } of running.follow()) {
    if (task?.steps.length === 2) {
      assert.deepEqual(task.steps.map(({ contentType }) => contentType), [SEALED, SEALED]);
      await running.signal("go", 1);
    }
  }
  assert.deepEqual(await client.task(running.id, flow).result(), ["psst!", "PSST!", 1]);
  assert.equal((await running.get()).input, "psst");
  const values: unknown[] = [];
  for (const { id } of await all(client.tasks.list("kind=shout"))) {
    values.push(await client.task(id, shout).result());
    const { spec, resultContentType, value } = await client.task(id).get();
    assert.deepEqual([spec.contentType, resultContentType, value], [SEALED, SEALED, undefined]);
  }
  assert.deepEqual(values, ["AFTER", "PSST!"]);
  assert.equal(await shout.run(), undefined);
  assert.deepEqual((await all((await client.batch([shout.call("a")])).results())).map(({ value }) => value), ["A"]);
  assert.deepEqual((await (await client.broadcast(shout.call("b"))).answers()).map(({ value }) => value), ["B"]);
  const plain = await client.submit(call("shout", "open", { queue: "secret" }));
  await assert.rejects(plain.result(), (e) => e instanceof TaskDead && e.reason === "permanent" && /not encrypted/.test(e.error));
});

test("a key is rotated while a worker runs", async (t) => {
  const workers = newKeys("workers.json");
  const producers = join(directory, "producers.json");
  copyFileSync(workers, producers);
  const echo = (keys: Keys) => task("echo", { queue: "rotate", maxAttempts: 1, keys }, (n: number) => n);
  const old = echo(Keys.read(producers));
  const worker = new Worker([echo(Keys.read(workers).allowPlain())], { log });
  t.after(() => worker.stop());
  execFileSync(TASKRAFT, ["key", "sealing", producers, "--rotate"], { stdio: "pipe" });
  const young = echo(Keys.read(producers));
  await assert.rejects(young.run(1), (e) => e instanceof TaskDead && e.reason === "max_attempts" && /which is not in/.test(e.error));
  copyFileSync(producers, workers);
  assert.deepEqual([await young.run(2), await old.run(3)], [2, 3]);
  const plain = await client.submit(call("echo", 4, { queue: "rotate" }));
  assert.equal(await plain.result(), 4);
  await assert.rejects(client.task(plain.id, old).result(), (e) => e instanceof CannotDecrypt && e.reason === "not_encrypted");
});

test("a bad key file is named, and not quoted", () => {
  const file = newKeys("bad.json");
  const text = readFileSync(file, "utf8");
  for (const [changed, want] of [
    [text.slice(0, -20), /bad.json is not a Tink keyset in JSON$/],
    [text.replace('"TINK"', '"RAW"'), /is not for AES256_SIV/],
    [text.replace("ENABLED", "DISABLED"), /no primary key/],
  ] as const) {
    writeFileSync(file, changed);
    assert.throws(() => Keys.read(file), want);
  }
  chmodSync(file, 0o644);
  assert.throws(() => Keys.read(file), /readable by all users: chmod 600/);
});

test("errors, output and logs do not quote decrypted values", async (t) => {
  const card = "4242 4242 4242 4242";
  const keys = Keys.read(newKeys("quotes.json"));
  const number: StandardSchema<unknown, number> = {
    "~standard": { version: 1, vendor: "test", validate: (value) => (typeof value === "number" ? { value } : { issues: [{ message: `got ${value}` }] }) },
  };
  const pay = task("pay", { queue: "quotes", keys, input: number }, async (_, { nextRequest }) => (await nextRequest("card", { input: number })).value);
  const lines: string[] = [];
  const worker = new Worker([pay], { log: (line) => lines.push(line) });
  t.after(() => worker.stop());

  const paying = await pay.submit(1);
  await assert.rejects(paying.ask("card", card), (e) => e instanceof RequestRejected && /withheld/.test(e.error));
  await paying.signal("card", 2);
  assert.equal(await paying.result(), 2);
  const mistyped = await client.submit(call("pay", card, { queue: "quotes", keys }));
  await assert.rejects(mistyped.result(), /withheld/);
  const shown = [lines, await all(paying.output()), await paying.record(), await mistyped.record()];
  assert.doesNotMatch(JSON.stringify(shown), /4242 4242/);

  // JSON.parse quotes text that is not JSON, as another SDK may have encrypted it.
  const data = btoa(`card ${card}`);
  assert.throws(() => decodeContent({ data }), /card 4242/);
  assert.throws(() => decodeContent({ data, key: 1 }), /withheld/);
});
