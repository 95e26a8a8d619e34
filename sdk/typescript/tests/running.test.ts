/** Heartbeats name the steps whose functions are running. */

import assert from "node:assert/strict";
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";

import { Client, client, type Json, type Task } from "taskraft";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { inProcess, inThread } from "./heavy.js";
import { Mock, until } from "./mocks.js";

useMaster();

/** Starts a worker behind a proxy, and returns the `running` of its heartbeats. An old cluster has feature level 5. */
async function heartbeats(t: TestContext, tasks: Task<any, unknown>[], old: boolean): Promise<{ sent: (Json | undefined)[]; lines: string[] }> {
  const sent: (Json | undefined)[] = [];
  const { masters } = client();
  const proxy = await Mock.open(async (_, { method, path, body }) => {
    if (path.endsWith(":heartbeat")) {
      sent.push(JSON.parse(body).running);
    }
    if (old && path === "/v1/cluster/status") {
      return [200, { feature_level: 5 }];
    }
    return masters.call(method, path, body || undefined).then(
      (answer) => [200, answer.json()],
      (e) => [e.status ?? 503, { reason: e.reason }],
    );
  });
  const { lines } = serve(t, tasks, { client: new Client({ masters: [proxy.address] }), slots: 3, ttl: 2 });
  t.after(() => proxy.close());
  return { sent, lines };
}

function hanging(): { file: string; onLoop: Task<undefined, unknown> } {
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-running-")), "gate");
  return { file, onLoop: flow(({ step }) => step("book", () => until(() => existsSync(file), "the gate"))) };
}

describe("running steps", { concurrency: true }, () => {
  test("are listed for the event loop, threads and processes, until they end", async (t) => {
    const { file, onLoop } = hanging();
    const { sent } = await heartbeats(t, [onLoop, inThread, inProcess], false);
    const input = { act: "hanging step", file };
    const tasks = [await onLoop.submit(), await inThread.submit(input), await inProcess.submit(input)];
    const listed = (): string[] | undefined => sent.at(-1)?.steps.map(({ task, name }: Json) => `${task} ${name}`);
    await until(() => tasks.every(({ id }) => listed()?.includes(`${id} book`)), "the names");
    assert.equal(listed()!.length, 3);
    await until(async () => (await tasks[2]!.get()).runningSteps[0]?.name === "book", "the record");
    writeFileSync(file, "");
    await until(() => listed()?.length === 0, "an empty list");
  });

  test("are left out below feature level 6", async (t) => {
    const { file, onLoop } = hanging();
    const { sent, lines } = await heartbeats(t, [onLoop], true);
    const task = await onLoop.submit();
    await until(async () => (await task.get()).state === "RUNNING", "the attempt");
    const before = sent.length;
    await until(() => sent.length >= before + 3, "three heartbeats");
    writeFileSync(file, "");
    await task.result(PATIENCE);
    assert.equal(sent.filter(Boolean).length, 0);
    assert.doesNotMatch(lines.join("\n"), /refuse/);
  });
});
