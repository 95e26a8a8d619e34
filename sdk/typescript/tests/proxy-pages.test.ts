/** A proxy answers every request with a page of its own for a while. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { connect, task } from "taskraft";
import { Master } from "taskraft/testing";
import * as wire from "../dist/transport/wire.js";
import { effect, effects, MIB, same, text, working } from "./large.js";
import { until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";

let master: Master;
const wires = (wire as any).Wire.prototype; // of all connections to masters; the class has no public type
let mayFinish = false;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  connect({ masters: [master.http] });
});
after(() => master.close());

const report = task("report", { queue: "large", maxAttempts: 1 }, async (size: number) => {
  const result = effect(size, "a");
  await until(() => mayFinish, "the proxy fails");
  return result;
});

for (const status of [200, 403, 413]) {
  test(`a worker outlasts a page with the status ${status}`, async (t) => {
    const { exchange } = wires;
    const answered: string[] = [];
    let failing = (mayFinish = false);
    t.mock.method(wires, "exchange", async function (this: unknown, what: { path: string }) {
      if (failing) {
        answered.push(what.path);
        return new wire.Answer(status, {}, Buffer.from("<html>"));
      }
      return exchange.call(this, what);
    });
    working(t, [report]);
    const sent = await report.submit(2 * MIB);
    await until(() => effects.length > 0, "the handler runs");
    failing = mayFinish = true;
    await assert.rejects(sent.get({ timeout: 1 }), status === 413 ? /Refused.*a proxy/ : /NoMaster.*a proxy/);
    await until(() => answered.filter((path) => /^\/v1\/(blobs|cluster)/.test(path)).length > 3, "the upload is retried");
    failing = false;
    same(await sent.result(), text(2 * MIB));
    assert.equal(await report.run(3), "a");
    assert.deepEqual(effects, ["a", "a"]);
  });
}
