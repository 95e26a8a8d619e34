/** End-to-end payload encryption. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { Call, call, CannotDecrypt, Client, connect, type Json, Keys, outboxInsert, Permanent, RequestRejected, type StandardSchema, task, TaskDead, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { decodeContent } from "../dist/core/values.js";
import { Siv } from "../dist/sealed/siv.js";
import { all, until } from "./mocks.js";
import { MASTER, REPOSITORY, SECURE, TASKRAFT } from "./places.js";
import { SecureMaster } from "./secure.js";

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

test("AES-SIV gives the result of a new cipher, whatever it has encrypted before", () => {
  const key = Buffer.alloc(64, 7);
  const used = new Siv(key);
  const associated = Buffer.alloc(20); // changed in place
  for (const [fill, length] of [[1, 3], [1, 3], [1, 16], [2, 16], [2, 40], [1, 0]] as const) {
    const plain = Buffer.alloc(length, "plain");
    associated.fill(fill);
    assert.deepEqual(used.encrypt(plain, associated), new Siv(key).encrypt(plain, associated));
  }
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
  const plain = await client.submit(new Call("shout", "open", { queue: "secret" }));
  await assert.rejects(plain.result(), (e) => e instanceof TaskDead && e.reason === "permanent" && /not encrypted/.test(e.error));
});

/** Returns the content type of each payload, signal, step and result that the master stores, or its text if that has the secret. */
function storedIn(message: Json): string[] {
  const values = [message.payload, message.result].filter((data) => typeof data === "string").map((data) => Buffer.from(data, "base64").toString("latin1"));
  const own = values.map((text) => (text.includes("4242") ? text : (message.content_type ?? message.result_content_type)));
  return [...own, ...Object.values(message).filter((inner) => typeof inner === "object" && inner !== null).flatMap(storedIn)];
}

test("the masters see no signal or request, however its task is addressed", async (t) => {
  const keys = Keys.read(newKeys("signals.json"));
  const vault = task("vault", { queue: "vault", keys }, async (_: string, { nextRequest }) => {
    const got: string[] = [];
    for (;;) {
      const { value, answer } = await nextRequest<string | undefined>("put");
      await answer(value);
      if (value === "end") {
        return got;
      }
      got.push(value ?? "nothing");
    }
  });
  const worker = new Worker([vault], { log });
  t.after(() => worker.stop());
  const uniqueKey = "ada";
  const moved = vault.using({ uniqueKey });
  const sent = await moved.signalWithStart("4242", "put", "4242 start");
  const senders: Record<string, (value: string) => Promise<unknown>> = {
    handle: (value) => sent.signal("put", value),
    "handle by id": (value) => client.task(sent.id).signal("put", value),
    found: async (value) => (await client.find(uniqueKey))!.signal("put", value),
    id: (value) => client.signal(sent.id, "put", value),
    "id and definition": (value) => client.signal(sent.id, "put", value, { task: vault }),
    key: (value) => client.signal({ uniqueKey }, "put", value),
    "key and kind": (value) => client.signal({ uniqueKey, kind: "vault" }, "put", value),
    "call with start": (value) => client.signalWithStart(call("vault", "4242", { queue: "vault", uniqueKey }), "put", value),
    "ask handle": (value) => sent.ask("put", value),
    "ask handle by id": (value) => client.task(sent.id).ask("put", value),
    "ask id": (value) => client.ask(sent.id, "put", value),
    "ask key": (value) => client.ask({ uniqueKey }, "put", value),
    "ask with start": (value) => moved.askWithStart("4242", "put", value),
  };
  for (const [how, send] of Object.entries(senders)) {
    const reply = await send(`4242 ${how}`);
    assert.ok(!how.startsWith("ask") || reply === `4242 ${how}`, how);
  }
  await sent.signal("put");
  const stored = storedIn(await sent.record());
  assert.deepEqual(new Set(stored), new Set([SEALED]));
  assert.ok(stored.length > Object.keys(senders).length + 2);
  const end = (): Promise<unknown> => client.ask({ uniqueKey }, "put", "end", { requestId: "last" });
  await end();
  assert.deepEqual(await sent.result(), ["4242 start", ...Object.keys(senders).map((how) => `4242 ${how}`), "nothing"]);
  assert.equal(await end(), "end");

  const open = await task("open", { queue: "vault-open" }, () => undefined).submit();
  await client.signal(open.id, "put", "4242");
  assert.deepEqual(storedIn(await open.record()), ['"4242"']);
});

test("the masters see no input of a retry, a restart, a child, a callback, a batch, a schedule or the outbox", async (t) => {
  const keys = Keys.read(newKeys("inputs.json"));
  const queue = "inputs";
  const byKind = (input: string): Call<unknown> => call("card", input, { queue });
  const card = task("card", { queue, keys }, async (input: string, { restart, waitSignal }): Promise<unknown> => {
    if (input === "invalid") {
      throw new Permanent("no such card");
    }
    return input === "restart" ? restart("4242 wait") : input.endsWith("wait") ? waitSignal("end") : input;
  });
  const parent = task("plain parent", { queue: "inputs-plain" }, async (_: undefined, { callTask }) => (await callTask("card", byKind("4242 child"))) === "4242 child");
  const worker = new Worker([card, parent], { log });
  t.after(() => worker.stop());

  for (const payload of [card.call("4242 retry"), call("card", "4242 retry"), task("card", (input: string) => input).call("4242 retry")]) {
    const dead = await card.using({ queue: "inputs-plain" }).submit("invalid");
    await assert.rejects(dead.result(), TaskDead);
    await client.task(dead.id).retry({ payload });
    assert.equal(await dead.result(), "4242 retry");
  }
  const restarted = await card.submit("restart");
  await until(() => restarted.parkedFor(), "the wait after the restart");
  assert.equal(await parent.using({ onSuccess: [byKind("4242 callback")] }).run(), true);
  await (await client.batch([byKind("4242 batch")], { followUp: [byKind("4242 follow-up")] })).wait();
  const schedule = await client.schedule("cards", "@yearly", byKind("4242 schedule"));
  await client.trigger("cards");
  const { values } = await outboxInsert("sqlite", byKind("4242 outbox"));
  const { payload, contentType } = JSON.parse(values[0]);

  await until(async () => (await client.tasks.count("kind=card state=SUCCEEDED")) === 8, "all tasks have run");
  const tasks = [...(await all(client.tasks.list("kind=card"))), ...(await all(client.tasks.list("queue=inputs-plain")))];
  const records = await Promise.all(tasks.map(({ id }) => client.task(id).record()));
  const stored = records.filter(({ spec }) => spec.kind === "card").flatMap(storedIn);
  assert.deepEqual(new Set([...stored, ...storedIn(schedule), ...storedIn({ payload, content_type: contentType })]), new Set([SEALED]));
  assert.deepEqual(records.flatMap(storedIn).filter((text) => text?.includes("4242")), []);
});

test("a token that cannot see a task has to name its definition", async (t) => {
  const secure = await SecureMaster.open(SECURE);
  t.after(() => secure.close());
  const vault = task("locked vault", { keys: Keys.read(newKeys("token.json")) }, () => undefined);
  const sent = await secure.master.client.submit(vault.using({ uniqueKey: "ada" }).call());
  const approver = new Client({ masters: [secure.address], token: secure.token("approver", "signal") });
  t.after(() => approver.close());
  for (const which of [sent.id, { uniqueKey: "ada" }]) {
    await assert.rejects(approver.signal(which, "put", "4242"), /was not sent, .* pass the task's definition/);
    await approver.signal(which, "put", "4242", { task: vault });
  }
  assert.deepEqual(storedIn(await sent.record()), [SEALED, SEALED, SEALED]);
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
  const plain = await client.submit(new Call("echo", 4, { queue: "rotate" }));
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
