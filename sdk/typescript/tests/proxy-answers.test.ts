/** When the answer of a proxy ends a call. e2e/workflows/proxy_faults_test.go has the outages that end none. */

import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";

import { Client, NoMaster, Refused } from "taskraft";
import { Mock } from "./mocks.js";

/** Starts a proxy that answers with its statuses in turn, and with the last one from then on. 0 is a master's answer. */
async function behindProxy(t: TestContext, statuses: number[], passesProbes: boolean, patience: number) {
  const left = [...statuses];
  const answer = (): [number, object] => {
    const status = left.length > 1 ? left.shift()! : left[0]!;
    return status ? [status, { message: "of the proxy" }] : [200, { id: "1" }];
  };
  const proxy = await Mock.open(answer, undefined, 0);
  t.after(() => proxy.close());
  proxy.passesProbes = passesProbes;
  const { masters } = new Client({ masters: [proxy.address], timeout: patience });
  if (statuses[0] === 0) {
    await masters.get("/v1/tasks/1");
  } else {
    proxy.status = [404, {}]; // no master has ever answered
  }
  return { proxy, masters };
}

void describe("the answer of a proxy", { concurrency: true }, () => {
  for (const status of [302, 401, 404, 501]) {
    void test(`a wrong address with the status ${status} fails before the patience ends`, async (t) => {
      const { masters } = await behindProxy(t, [status], false, 3600);
      await assert.rejects(masters.change("POST", "/v1/tasks", {}), (e) => e instanceof Refused && e.status === status && !e.reason);
    });
  }

  void test("a blocked request fails before the patience ends", async (t) => {
    const { masters } = await behindProxy(t, [0, 403], true, 3600);
    await assert.rejects(masters.change("POST", "/v1/tasks/1:cancel", {}), /Refused.*HTTP status 403/);
  });

  const outages: [number[], boolean][] = [[[0, 404], false], [[0, 409], false], [[0, 520, 403], true], [[520, 404], false], [[500], false]];
  for (const [statuses, passesProbes] of outages) {
    void test(`the statuses ${statuses.join(", ")} are no rejection`, async (t) => {
      const { masters } = await behindProxy(t, statuses, passesProbes, 4);
      await assert.rejects(masters.change("POST", "/v1/tasks", {}), (e) => e instanceof NoMaster && e.maybe);
    });
  }

  void test("a request that is too large is sent once", async (t) => {
    const { proxy, masters } = await behindProxy(t, [413], true, 3600);
    await assert.rejects(masters.change("POST", "/v1/tasks", {}), /Refused.*size limit/);
    assert.equal(proxy.requests.length, 1);
  });

  void test("a long poll is retried without waiting", async (t) => {
    const { proxy, masters } = await behindProxy(t, [504, 0], true, 60);
    await masters.wait((wait) => `/v1/tasks/1:wait?timeout=${wait}`);
    assert.deepEqual(proxy.requests.map(({ path }) => path.split("=")[1]), ["10.000s", "0.001s"]);
  });
});
