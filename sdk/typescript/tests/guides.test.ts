/** The TypeScript of the guides and the hover texts, and the JavaScript of the quick start run as they are written. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { globSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";

import { Master } from "taskraft/testing";
import { PACKAGE, PAGE, REPOSITORY, TASKRAFT } from "./places.js";

const run = promisify(execFile);
const DOCS = join(REPOSITORY, "docs");

/** The quick start's task, with types. */
const TASKS = `
import { task } from "taskraft";
export const send = task("send", { queue: "mail" }, async ({ to }: { to: string }) => to.length);
`;

/** Writes files into a directory from which "taskraft" is this package, and returns it. */
function project(name: string, files: Record<string, string>): string {
  const directory = join(PACKAGE, "dist-tests", name);
  mkdirSync(directory, { recursive: true });
  for (const [file, text] of Object.entries(files)) {
    writeFileSync(join(directory, file), text);
  }
  return directory;
}

/** Compiles modules into the folder out of a new project, and returns the project's directory. */
async function compile(name: string, modules: Record<string, string>): Promise<string> {
  const options = { rootDir: ".", outDir: "out", declaration: false, noUnusedLocals: false, noUnusedParameters: false };
  const tsconfig = JSON.stringify({ extends: "../../tsconfig.json", compilerOptions: options, include: ["*.mts"] });
  const directory = project(name, { ...modules, "tsconfig.json": tsconfig });
  const tsc = join(PACKAGE, "node_modules", "typescript", "lib", "tsc.js");
  const compiled = await run(process.execPath, [tsc, "--project", directory]).catch((e: { stdout: string }) => e);
  assert.equal(compiled.stdout, "");
  return directory;
}

/** Starts a master for the test, and returns the environment of its clients. */
async function environment(t: TestContext): Promise<NodeJS.ProcessEnv> {
  const master = await Master.open({ program: TASKRAFT, port: PAGE });
  t.after(() => master.close());
  return { ...process.env, TASKRAFT_HTTP: master.http, TASKRAFT_BINARY: TASKRAFT };
}

test("each block of the guides and of the pages on workers and the client, as a module of its own", async (t) => {
  const blocks: Record<string, string> = {};
  const guides = readdirSync(join(DOCS, "guides")).map((page) => join("guides", page));
  for (const page of [...guides, "sdks/typescript-workers.md", "sdks/typescript-client.md"]) {
    const found = readFileSync(join(DOCS, page), "utf8").matchAll(/(?<!<!-- not run: .+ -->\n)```ts\n([^]*?)```/g);
    [...found].forEach(([, code], i) => (blocks[`${basename(page, ".md")}-${i}.mts`] = code!));
  }
  assert.ok(Object.keys(blocks).length > 15);
  const main = [
    'import { connect, fromEnvironment, Worker } from "taskraft";',
    'import { send } from "./tasks.mjs";',
    "const worker = new Worker([send]);",
    'await send.run({ to: "the worker is there" });',
    // A block may connect to a master of its own.
    ...Object.keys(blocks).map((name) => `await import("./${name.replace(".mts", ".mjs")}");\nconnect(fromEnvironment());`),
    'const { derive } = await import("./typescript-workers-0.mjs");',
    "const deriving = new Worker([derive]);",
    'if ((await derive.run("secret")).length !== 32) throw new Error("the isolated handler has another result");',
    "await Promise.all([worker.stop(), deriving.stop()]);",
  ];
  const directory = await compile("guides", { ...blocks, "tasks.mts": TASKS, "main.mts": main.join("\n") });
  const cwd = mkdtempSync(join(tmpdir(), "taskraft-guides-"));
  await run(TASKRAFT, ["key", "sealing", "sealing.json"], { cwd });
  const env = await environment(t);
  const { stdout, stderr } = await run(process.execPath, [join(directory, "out", "main.mjs")], { cwd, env, timeout: 60_000 });
  assert.match(stdout, /^1 15 undefined$/m, "the batch of batches.md prints the place and the result of its second task");
  assert.doesNotMatch(stderr, /TaskraftWarning/);
});

test("each example of the hover texts, as a program of its own", async (t) => {
  const examples: Record<string, string> = {};
  for (const file of globSync("**/*.ts", { cwd: join(PACKAGE, "src") })) {
    const found = readFileSync(join(PACKAGE, "src", file), "utf8").matchAll(/```ts\n([^]*?) *\* ```/g);
    [...found].forEach(([, code], i) => (examples[`${file.replace(/\W/g, "-")}-${i}.mts`] = code!.replace(/^ *\* ?/gm, "")));
  }
  assert.ok(Object.keys(examples).length > 0);
  const directory = await compile("examples", examples);
  for (const name of Object.keys(examples)) {
    await t.test(name, async (example) => {
      const options = { cwd: mkdtempSync(join(tmpdir(), "taskraft-example-")), env: await environment(example), timeout: 60_000 };
      const { stderr } = await run(process.execPath, [join(directory, "out", name.replace(".mts", ".mjs"))], options);
      assert.doesNotMatch(stderr, /TaskraftWarning/);
    });
  }
});

test("the quick start", async (t) => {
  const page = readFileSync(join(DOCS, "start", "quick-start.md"), "utf8");
  const files = [...page.matchAll(/<!-- file: (\S+) -->\n```js\n(.*?)```/gs)].map(([, name, code]) => [name!, code!]);
  const [, commands] = /<!-- example for node -->\n```sh\n(.*?)```/s.exec(page)!;
  const options = { cwd: project("quick-start", Object.fromEntries(files)), env: await environment(t), timeout: 60_000 };
  const { stdout } = await run("bash", ["-ec", `trap 'kill $!; wait' EXIT\n${commands}`], options);
  assert.equal(stdout, "sending mail to ada@example.org\nresult: 15\n");
});
