/** Heartbeats name the steps whose functions are running. */

import assert from "node:assert/strict";
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";

import { Client, client, type Json, type Task } from "taskraft";
import { flow, serve, useMaster } from "./flows.js";
import { inProcess, inThread } from "./heavy.js";
import { Mock, until } from "./mocks.js";

useMaster();

/** Starts a worker behind a proxy, and returns the `running` of its heartbeats. */
async function heartbeats(t: TestContext, tasks: Task<any, unknown>[]): Promise<{ sent: (Json | undefined)[] }> {
  const sent: (Json | undefined)[] = [];
  const { masters } = client();
  const proxy = await Mock.open(async (_, { method, path, body }) => {
    if (path.endsWith(":heartbeat")) {
      sent.push(JSON.parse(body).running);
    }
    return masters.call(method, path, body || undefined).then(
      (answer) => [200, answer.json()],
      (e) => [e.status ?? 503, { reason: e.reason }],
    );
  });
  serve(t, tasks, { client: new Client({ masters: [proxy.address] }), slots: 3, ttl: 2 });
  t.after(() => proxy.close());
  return { sent };
}

function hanging(): { file: string; onLoop: Task<undefined, unknown> } {
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-running-")), "gate");
  return { file, onLoop: flow(({ step }) => step("book", () => until(() => existsSync(file), "the gate"))) };
}

describe("running steps", { concurrency: true }, () => {
  test("are listed for the event loop, threads and processes, until they end", async (t) => {
    const { file, onLoop } = hanging();
    const { sent } = await heartbeats(t, [onLoop, inThread, inProcess]);
    const input = { act: "hanging step", file };
    const tasks = [await onLoop.submit(), await inThread.submit(input), await inProcess.submit(input)];
    const listed = (): string[] | undefined => sent.at(-1)?.steps.map(({ task, name }: Json) => `${task} ${name}`);
    await until(() => tasks.every(({ id }) => listed()?.includes(`${id} book`)), "the names");
    assert.equal(listed()!.length, 3);
    await until(async () => (await tasks[2]!.get()).runningSteps[0]?.name === "book", "the record");
    writeFileSync(file, "");
    await until(() => listed()?.length === 0, "an empty list");
  });
});
