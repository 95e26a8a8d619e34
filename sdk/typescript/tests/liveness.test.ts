/** Calls at a master that has gone silent. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

import { Liveness } from "../dist/transport/liveness.js";
import { Masters } from "../dist/transport/masters.js";
import { Mock, type Said, until } from "./mocks.js";

const DONE: Said = [200, { id: "7" }];
const FROZEN = new Promise<Said>(() => undefined);
const answerTime = 600; // only the probe can end a call within a test

async function open(t: TestContext, answer: (mock: Mock) => Said | Promise<Said> = () => DONE): Promise<Mock> {
  const mock = await Mock.open(answer);
  t.after(() => mock.close());
  return mock;
}

function masters(...mocks: Mock[]): Masters {
  return new Masters({ masters: mocks.map((m) => m.address) }, 10);
}

for (const wait of [0, 20]) {
  test(`calls that may wait for ${wait} s leave a silent master`, async (t) => {
    const [one, two] = [await open(t), await open(t)];
    const call = masters(one, two);
    await call.get("/v1/cluster/status"); // passes the version check
    one.awake = FROZEN;
    await Promise.all(Array.from({ length: 4 }, () => call.change("POST", "/v1/tasks", {}, { wait, answerTime })));
    assert.ok(one.probes < 4, "one probe serves all calls");
    const sent = (mock: Mock, suffix: string): string[] =>
      mock.requests
        .map(({ headers }) => `${headers["taskraft-nonce"]} ${headers["taskraft-call"]}${suffix}`)
        .map((text) => text.split(" ").filter((_, i) => i !== 3).join(" ")) // but the acknowledgement
        .sort();
    assert.deepEqual(sent(two, ""), sent(one, " again"));
  });
}

test("the version check leaves a silent master", async (t) => {
  const [one, two] = [await open(t), await open(t)];
  one.awake = FROZEN;
  const call = masters(one, two);
  await Promise.all(Array.from({ length: 4 }, () => call.change("POST", "/v1/tasks", {}, { answerTime })));
  assert.deepEqual([one.requests.length, two.requests.length], [0, 4]);
  assert.ok(two.requests.every(({ headers }) => !String(headers["taskraft-call"]).endsWith("again")));
});

test("a silent master is tried last", async (t) => {
  const [one, two] = [await open(t), await open(t)];
  const three = await open(t, (m) => (m.requests.length === 1 ? DONE : [503, { reason: "NO_LEADER" }]));
  const call = masters(one, two, three);
  await call.get("/v1/cluster/status"); // passes the version check
  one.awake = FROZEN;
  two.leaderless = true;
  await call.get("/", { answerTime });
  await call.get("/", { answerTime });
  assert.deepEqual([one, two, three].map((m) => m.requests.length), [1, 1, 2]);
});

test("a slow call at a live master is sent once", async (t) => {
  const one = await open(t, (m) => until(() => m.probes >= 2, "two probes").then(() => DONE));
  const two = await open(t);
  two.awake = FROZEN; // on a busy machine a probe may be late: then there is no better master
  await masters(one, two).get("/", { answerTime });
  assert.deepEqual([one.requests.length, two.requests.length], [1, 0]);
});

test("calls stay while no master answers", async (t) => {
  const [one, two] = [await open(t), await open(t)];
  one.awake = pause(1600);
  two.awake = FROZEN;
  await masters(one, two).get("/", { answerTime });
  assert.deepEqual([one.requests.length, two.requests.length], [1, 0]);
});

test("calls leave a master that knows no leader", async (t) => {
  const [one, two] = [await open(t, () => FROZEN), await open(t)];
  one.leaderless = true;
  await masters(one, two).get("/", { answerTime });
  assert.equal(two.requests.length, 1);
});

test("calls leave a silent leader as soon as it is replaced", async (t) => {
  const probes: number[] = [];
  let thaw!: (health: "silent") => void;
  const liveness: Liveness = new Liveness(2, (at) => {
    probes.push(at);
    liveness.noteLeader(1, probes.length < 3 ? "one" : "two");
    return at === 0 ? new Promise((resolve) => (thaw = resolve)) : Promise.resolve("well");
  });
  t.mock.method(performance, "now", () => 0); // the probe's own time never runs out
  liveness.noteLeader(0, "one");
  const checked = liveness.check(0);
  while (liveness.preferred === 0) {
    await pause(10);
  }
  assert.deepEqual(probes, [0, 1, 1]);
  thaw("silent");
  await checked;
});

for (const wait of [0, 20]) {
  test(`calls that may wait for ${wait} s take another route around a silent master behind a proxy`, async (t) => {
    const proxy = await open(t);
    const call = masters(proxy);
    await call.get("/");
    proxy.drops = (headers) => headers["taskraft-route"] === proxy.requests[0]!.headers["taskraft-route"];
    for (let i = 0; i < 3; i++) {
      await call.change("POST", "/v1/tasks", {}, { wait, answerTime });
    }
    assert.equal(proxy.dropped.filter((path) => path === "/v1/tasks").length, 1);
  });
}

test("calls pass a proxy that takes a silent master in turn", async (t) => {
  const proxy = await open(t);
  let turn = 0;
  proxy.drops = () => turn++ % 3 === 0;
  const call = masters(proxy);
  for (let i = 0; i < 3; i++) {
    assert.deepEqual(await call.change("POST", "/v1/tasks", {}, { answerTime }), { id: "7" });
  }
});

for (const [sender, body] of Object.entries({ master: { reason: "NO_LEADER" }, proxy: {} })) {
  test(`calls take another route after a 503 of the ${sender}`, async (t) => {
    const proxy = await open(t, (m) => (m.requests.length === 1 ? [503, body] : DONE));
    await masters(proxy).get("/");
    assert.equal(new Set(proxy.requests.map(({ headers }) => headers["taskraft-route"])).size, 2);
  });
}

test("a late answer doubles the time for a probe", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => 1000 * now);
  const allowed: number[] = [];
  const liveness = new Liveness(2, async (_, seconds) => {
    allowed.push(seconds / 2);
    now += 0.75 * seconds;
    return "well";
  });
  for (let i = 0; i < 7; i++) {
    await liveness.check(0);
  }
  now += 30;
  await liveness.check(0);
  assert.deepEqual(allowed, [0.5, 1, 2, 4, 8, 10, 10, 0.5]);
});
