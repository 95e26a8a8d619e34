/** Applications that have this package and the real frameworks installed. */

import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";

import { PACKAGE, REPOSITORY } from "./places.js";

const RECIPES = join(REPOSITORY, ".tools", "recipes");

/** Where the frameworks are, if selected-tests.sh has asked for them. A project below it finds them. */
export const FRAMEWORKS = realpathSync(existsSync(RECIPES) ? RECIPES : tmpdir());

/** Returns the path of a framework's command. */
export function command(name: string): string {
  return join(FRAMEWORKS, "node_modules", ".bin", name);
}

/** Copies the package and its dependency into a directory's node_modules, as npm does. `ws` names the version's folder. */
export function installInto(directory: string, ws = "ws"): void {
  cpSync(join(PACKAGE, "node_modules", ws), join(directory, "node_modules", "ws"), { recursive: true });
  for (const part of ["dist", "package.json"]) {
    cpSync(join(PACKAGE, part), join(directory, "node_modules", "taskraft", part), { recursive: true });
  }
}

/** Returns the directory of a new project with these files, which is removed after the test. */
export function project(t: TestContext, files: Record<string, string>): string {
  const directory = mkdtempSync(join(FRAMEWORKS, "project-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  installInto(directory);
  for (const [name, text] of Object.entries({ "package.json": "{}", ...files })) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text);
  }
  return directory;
}

/** Runs a program to its end, and returns what it has printed. If it fails, the error has that text. */
export function run(cwd: string, [program, ...args]: string[], settings: NodeJS.ProcessEnv = {}): Promise<string> {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, NO_COLOR: "1", ...settings };
  return new Promise((resolve, reject) => {
    execFile(program!, args, { cwd, env, timeout: 600_000 }, (error, stdout, stderr) =>
      error ? reject(new Error(`${error.message}\n${stdout}`)) : resolve(stdout + stderr),
    );
  });
}
