/** npm installs the package from each of the places that docs/sdks/typescript.md names. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { PACKAGE, REPOSITORY } from "./places.js";

const run = promisify(execFile);
const PROGRAM = `
import { task } from "taskraft";
import { Master } from "taskraft/testing";
import { createRequire } from "node:module";
const require = createRequire(import.meta.url);
require("node:fs").accessSync(require.resolve("taskraft/package.json").replace(/package.json$/, "LICENSE"));
require("taskraft"), require("taskraft/testing");
createRequire(require.resolve("taskraft"))("ws");
console.log(task("a", () => 1).kind, typeof Master.open);
`;

/** Installs the package into a new project, and runs a program there. */
async function install(source: string): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), "taskraft-install-"));
  writeFileSync(join(cwd, "package.json"), "{}");
  writeFileSync(join(cwd, "program.mjs"), PROGRAM);
  await run("npm", ["install", "--no-audit", "--no-fund", "--prefer-offline", source], { cwd });
  return (await run(process.execPath, ["program.mjs"], { cwd })).stdout;
}

test("from a folder", async () => {
  assert.equal(await install(PACKAGE), "a function\n");
});

test("from an archive", async () => {
  const directory = mkdtempSync(join(tmpdir(), "taskraft-pack-"));
  const { stdout } = await run("npm", ["pack", "--silent", PACKAGE], { cwd: directory });
  assert.equal(await install(join(directory, stdout.trim().split("\n").at(-1)!)), "a function\n");
});

const skip = existsSync(join(REPOSITORY, ".git")) ? false : "this is no repository";
test("from the URL of the repository, as it is committed", { skip }, async () => {
  assert.equal(await install(`git+file://${REPOSITORY.replace(/\/$/, "")}`), "a function\n");
});

test("the two package.json agree", () => {
  const [ours, top] = [PACKAGE, REPOSITORY].map((at) => JSON.parse(readFileSync(join(at, "package.json"), "utf8")));
  for (const field of ["name", "version", "license", "engines", "dependencies"]) {
    assert.deepEqual(top[field], ours[field], field);
  }
  assert.deepEqual(JSON.parse(JSON.stringify(top.exports).replaceAll("./sdk/typescript/", "./")), ours.exports);
  assert.equal(readFileSync(join(PACKAGE, "LICENSE"), "utf8"), readFileSync(join(REPOSITORY, "LICENSE"), "utf8"));
});
