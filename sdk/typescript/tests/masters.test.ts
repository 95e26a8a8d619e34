/** Calls that go from master to master. */

import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";

import { NoMaster, Refused } from "taskraft";
import { Masters } from "../dist/transport/masters.js";
import { Mock, type Said, until } from "./mocks.js";
import { NOBODY, PAGE } from "./places.js";

const DONE: Said = [200, { id: "7" }];
const NO_LEADER: Said = [503, { reason: "NO_LEADER", detail: "no leader" }];
const nobody = `127.0.0.1:${NOBODY}`;

function masters(...addresses: string[]): Masters {
  return new Masters({ masters: addresses }, 10);
}

function numbers(mock: Mock): string[][] {
  return mock.requests.map(({ headers }) => String(headers["taskraft-call"]).split(" ").slice(1));
}

const firsts: [string, Said, maybe: boolean][] = [
  ["a broken connection", undefined, true],
  ["502", [502, {}], true],
  ["503 of a master without a leader", NO_LEADER, false],
  ["504", [504, {}], true],
];
for (const [name, first, maybe] of firsts) {
  test(`after ${name} the next master gets the same number`, async (t) => {
    const [bad, good] = [await Mock.open(() => first), await Mock.open(() => DONE)];
    t.after(() => [bad, good].forEach((m) => m.close()));
    bad.headers = { Connection: "close" }; // a call is repeated at the same master if a reused connection breaks
    const call = masters(nobody, bad.address, good.address);
    assert.deepEqual(await call.change("POST", "/v1/tasks", {}), DONE![1]);
    assert.deepEqual(await call.change("POST", "/v1/tasks", {}), DONE![1]);
    assert.deepEqual(numbers(bad), [["1", "1"]]);
    assert.deepEqual(numbers(good), [["1", "1", ...(maybe ? ["again"] : [])], ["2", "2"]]);
  });
}

test("refusals are final", async (t) => {
  const problem = { reason: "QUEUE_FULL", detail: "full", fields: [{ field: "a", description: "b" }] };
  const [one, two] = [await Mock.open(() => [429, problem]), await Mock.open(() => DONE)];
  t.after(() => [one, two].forEach((m) => m.close()));
  await assert.rejects(masters(one.address, two.address).change("POST", "/v1/tasks", {}), (e: Refused) => {
    assert.deepEqual([e.status, e.reason, e.fields, e.message], [429, "QUEUE_FULL", { a: "b" }, "full (QUEUE_FULL)"]);
    return e instanceof Refused;
  });
  assert.equal(two.requests.length, 0);
});

test("masters that are overloaded are asked again", async (t) => {
  const one = await Mock.open((m) => (m.requests.length === 1 ? [429, { reason: "OVERLOADED" }] : DONE));
  t.after(() => one.close());
  assert.deepEqual(await masters(one.address).change("POST", "/v1/tasks", {}), DONE![1]);
});

test("nobody answers", async (t) => {
  const [one, two] = [await Mock.open(() => NO_LEADER), await Mock.open(() => undefined)];
  t.after(() => [one, two].forEach((m) => m.close()));
  const none = (maybe: boolean, text: RegExp) => (e: NoMaster) =>
    e instanceof NoMaster && e.maybe === maybe && text.test(e.message);
  const refused = masters(nobody, one.address).get("/", { patience: 0.2 });
  await assert.rejects(refused, none(false, /ECONNREFUSED.*no leader/));
  await assert.rejects(masters(two.address).get("/", { patience: 0.2 }), none(true, /closes the connection/));
});

test("a server that does not speak HTTP is named", async (t) => {
  const server = createServer((socket) => socket.once("data", () => socket.end("SSH-2.0\r\n"))).listen(PAGE, "127.0.0.1");
  t.after(() => server.close());
  await assert.rejects(masters(`127.0.0.1:${PAGE}`).get("/", { patience: 0 }), /does not respond with HTTP/);
});

test("a master that hangs is left by all", async (t) => {
  const [one, two] = [await Mock.open(() => new Promise<Said>(() => undefined)), await Mock.open(() => DONE)];
  t.after(() => [one, two].forEach((m) => m.close()));
  const call = masters(one.address, two.address);
  await assert.rejects(call.get("/", { patience: 0, answerTime: 0.1 }), /no answer within 0.1 s/);
  assert.deepEqual(await call.get("/", { patience: 0, answerTime: 5 }), DONE![1]);
});

test("a master that has closed an idle connection is not left", async (t) => {
  const one = await Mock.open((m) => (m.requests.length === 2 ? undefined : DONE));
  const two = await Mock.open(() => DONE);
  t.after(() => [one, two].forEach((m) => m.close()));
  const call = masters(one.address, two.address);
  await call.get("/");
  await call.get("/");
  assert.deepEqual([one.requests.length, two.requests.length], [3, 0]);
});

test("the lowest number without an answer tells masters what they may forget", async (t) => {
  let go: (said: Said) => void = () => undefined;
  const first = new Promise<Said>((resolve) => (go = resolve));
  const one = await Mock.open((m) => (m.requests.length === 1 ? first : DONE));
  t.after(() => one.close());
  const call = masters(one.address);
  const slow = call.change("POST", "/");
  await until(() => one.requests.length === 1, "a request");
  await call.change("POST", "/");
  go(DONE);
  await slow;
  await call.change("POST", "/");
  assert.deepEqual(numbers(one), [["1", "1"], ["2", "1"], ["3", "3"]]);
});

test("a signal ends a call", async (t) => {
  const one = await Mock.open(() => new Promise<Said>(() => undefined));
  t.after(() => one.close());
  const stop = new AbortController();
  const call = masters(one.address).get("/", { signal: stop.signal });
  await until(() => one.requests.length === 1, "a request");
  stop.abort(new Error("enough"));
  await assert.rejects(call, /enough/);
});

test("a program may start thousands of calls", async (t) => {
  let open = 0;
  let most = 0;
  const one = await Mock.open(async () => {
    most = Math.max(most, ++open);
    await new Promise(setImmediate);
    open--;
    return DONE;
  });
  t.after(() => one.close());
  const call = masters(one.address);
  await Promise.all(Array.from({ length: 2000 }, () => call.get("/")));
  assert.ok(most <= 64 && most > 1, `${most} at once`);
});

test("an outage is logged once", async (t) => {
  const logged = t.mock.method(console, "error", () => undefined);
  let more = 1; // failures after the warning
  const mock = await Mock.open(() => (logged.mock.callCount() > 0 && more-- === 0 ? DONE : NO_LEADER));
  t.after(() => mock.close());
  await masters(nobody, mock.address).get("/v1/tasks/7", { timeout: 60 });
  assert.equal(logged.mock.callCount(), 1);
  assert.match(logged.mock.calls[0]!.arguments[0], new RegExp(`no master answers .*${nobody}: .*ECONNREFUSED.*${mock.address}: no leader`));
});
