/** The code of docs/sdks/typescript.md compiles and runs as it is written there. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { Master } from "taskraft/testing";
import { PACKAGE, PAGE, REPOSITORY, TASKRAFT } from "./places.js";

const BLOCK = /(<!-- not run: [^\n]+ -->\n)?```ts\n(.*?)```/gs;

/**
 * Makes one program of the page's blocks, with a worker for the tasks that each of them defines. What
 * they import from tasks.mjs is there already.
 */
function program(page: string): string {
  const blocks = [...page.matchAll(BLOCK)]
    .filter(([, notRun]) => !notRun)
    .map(([, , code]) => code!.replace('import { send } from "./tasks.mjs";\n', ""));
  assert.ok(blocks.length > 6);
  const parts = blocks.map((code) => {
    const kinds = [...code.matchAll(/^const (\w+) = task\(/gm)].map(([, name]) => name);
    const before = code.includes("await work(") ? 'setImmediate(() => process.emit("SIGTERM"));\n' : "";
    return `${before}${code}\nworkers.push(...[${kinds.join(", ")}].map((kind) => new Worker([kind])));\n`;
  });
  return [
    "const workers: Worker[] = [];",
    ...parts.slice(0, -1),
    "console.log('resized', await resize.run(100));",
    "await Promise.all(workers.map((worker) => worker.stop()));",
    parts.at(-1),
  ].join("\n");
}

test("the code of the page", async (t) => {
  const run = promisify(execFile);
  const directory = join(PACKAGE, "dist-tests", "page");
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "page.ts"), program(readFileSync(join(REPOSITORY, "docs", "sdks", "typescript.md"), "utf8")));
  const options = { rootDir: ".", outDir: "out", declaration: false, noUnusedLocals: false };
  const config = { extends: "../../tsconfig.json", compilerOptions: options, include: ["page.ts"] };
  writeFileSync(join(directory, "tsconfig.json"), JSON.stringify(config));
  const tsc = join(PACKAGE, "node_modules", "typescript", "lib", "tsc.js");
  const compiled = await run(process.execPath, [tsc, "--project", directory]).catch((e: { stdout: string }) => e);
  assert.equal(compiled.stdout, "");

  const master = await Master.open({ program: TASKRAFT, port: PAGE });
  t.after(() => master.close());
  const env = { ...process.env, TASKRAFT_HTTP: master.http, TASKRAFT_BINARY: TASKRAFT };
  const { stdout, stderr } = await run(process.execPath, [join(directory, "out", "page.js")], { env, timeout: 60_000 });
  for (const line of ["a mail to ada@example.org", "15"]) {
    assert.ok(stdout.split("\n").includes(line), `${line}: not in\n${stdout}`);
  }
  assert.match(stdout, /^resized \d+$/m);
  assert.doesNotMatch(stderr + stdout, /Assertion failed/);
});
