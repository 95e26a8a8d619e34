/** Learning the members of a cluster: conformance case 23. */

import assert from "node:assert/strict";
import type { ServerOptions } from "node:https";
import { test, type TestContext } from "node:test";

import { Masters } from "../dist/transport/masters.js";
import { memberAddresses } from "../dist/transport/members.js";
import { Authority, tokenFor } from "./authority.js";
import { Mock, until } from "./mocks.js";

const NEVER = new Promise(() => undefined);
const rejections = new Map<Mock, number>();

/** Starts a server that answers with its address, after the rejections that it was given. */
async function member(t: TestContext, tls?: ServerOptions): Promise<Mock> {
  const mock = await Mock.open((self) => {
    const left = rejections.get(self) ?? 0;
    rejections.set(self, left - 1);
    return left > 0 ? [503, { reason: "STOPPING" }] : [200, { by: self.address }];
  }, tls);
  t.after(() => mock.close());
  return mock;
}

/** Returns a client, the server that it is configured with, and two more. */
async function site(t: TestContext): Promise<[Masters, Mock, Mock, Mock]> {
  const given = await member(t);
  const client = new Masters({ masters: [given.address] }, 30);
  t.after(() => client.close());
  return [client, given, await member(t), await member(t)];
}

/** The first member leads. */
function announce(members: Mock[], by: Mock[], cluster = "ours"): void {
  const addresses = members.map(({ address }) => address);
  for (const server of by) {
    server.headers = { "Taskraft-Cluster": cluster, "Taskraft-Members": addresses.join(), "Taskraft-Leader": `http://${addresses[0]}` };
  }
}

const calls = (mock: Mock): number => mock.requests.length;
const reaches = async (client: Masters, mock: Mock): Promise<boolean> => (await client.get("/", { answerTime: 600 })).by === mock.address;

test("calls follow the members", async (t) => {
  const [client, given, second, third] = await site(t);
  announce([second, given], [given, second]);
  await until(() => reaches(client, second), "calls go to the leader");
  announce([third], [given, second, third]);
  await client.get("/");
  const before = calls(second);
  rejections.set(given, Infinity);
  assert.ok(await reaches(client, third));
  rejections.set(given, 2).set(third, Infinity);
  assert.ok(await reaches(client, given), "a configured address is never forgotten");
  assert.equal(calls(second), before, "a removed member is");
});

test("an idle client learns, and leaves a silent master", async (t) => {
  const [client, given, second] = await site(t);
  announce([given], [given]);
  await client.get("/");
  announce([given, second], [given, second]);
  await until(() => Reflect.get(client, "roster").members.includes(second.address), "the new member is known");
  given.awake = NEVER;
  assert.ok(await reaches(client, second));
});

test("a proxy stays in use", async (t) => {
  const [client, proxy, silent, foreign] = await site(t);
  silent.awake = NEVER;
  announce([foreign, silent], [proxy, silent]);
  announce([foreign], [foreign], "theirs");
  await until(async () => {
    rejections.set(proxy, 2);
    assert.ok(await reaches(client, proxy));
    return foreign.statusReads > 1 && silent.statusReads > 0;
  }, "the members have been probed");
  assert.deepEqual([calls(silent), calls(foreign)], [0, 0]);
});

test("another cluster takes over a learned address", async (t) => {
  const [client, given, second] = await site(t);
  announce([second, given], [given, second]);
  await until(() => reaches(client, second), "calls go to the leader");
  announce([second], [second], "theirs");
  client.close();
  assert.ok(await reaches(client, given));
});

test("learned members are verified", async (t) => {
  const ours = new Authority();
  const given = await member(t, ours.server());
  const all = [await member(t), await member(t, new Authority().server()), await member(t, ours.server())];
  announce(all, [given, ...all]);
  const client = new Masters({ masters: [given.address], token: tokenFor(ours.pin) }, 30);
  t.after(() => client.close());
  rejections.set(given, Infinity);
  await client.get("/");
  assert.deepEqual(all.map(({ requests, statusReads, probes }) => requests.length + statusReads + probes > 0), [false, false, true]);
  const addresses = memberAddresses({ cluster: "c", members: "http://a:1,,b,u@c:1,[::1]:2", tls: true });
  assert.deepEqual(addresses.map(({ text }) => text), ["https://[::1]:2"]);
});
