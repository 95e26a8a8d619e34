/** A process that only submits tasks loads few files, and does not load ws. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Master } from "taskraft/testing";

import { TASKRAFT } from "./places.js";
import { project, run } from "./projects.js";

const PRODUCER = `
import { createRequire, registerHooks } from "node:module";
const loaded = new Set();
registerHooks({ load: (url, context, next) => (loaded.add(url), next(url, context)) });
const { task } = process.argv[2] === "import" ? await import("taskraft") : createRequire(import.meta.url)("taskraft");
await task("send", () => {}).submit("ada@example.org");
console.log([...loaded].flatMap((url) => url.split("/node_modules/").slice(1)).sort().join(" "));
`;

for (const [how, directory] of [["import", "taskraft/dist"], ["require", "taskraft/dist/cjs"]] as const) {
  test(`a producer that uses ${how} loads only the bundle`, async (t) => {
    const master = await Master.open({ program: TASKRAFT });
    t.after(() => master.close());
    const output = await run(project(t, { "producer.mjs": PRODUCER }), [process.execPath, "producer.mjs", how], { TASKRAFT_HTTP: master.http });
    assert.deepEqual(output.trim().split(" "), ["index.js", "taskraft.js", "transport/load-ws.cjs"].map((file) => `${directory}/${file}`));
  });
}
