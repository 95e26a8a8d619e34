/** Imports follow the layers at the top of src/index.ts, including the imports of types. */

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { PACKAGE } from "./places.js";

const SOURCE = join(PACKAGE, "src");
const find = (file: string, pattern: RegExp): string[] => [...readFileSync(join(SOURCE, file), "utf8").matchAll(pattern)].map((match) => match[1]!);
const files = readdirSync(SOURCE, { recursive: true, encoding: "utf8" }).filter((file) => /\.c?ts$/.test(file));
const layers = [...find("index.ts", /^ \* {3}(\w+)\//gm), "testing.ts", "index.ts"];

function imports(file: string): string[] {
  return find(file, /\b(?:from|import|require|module)[ (]"(\.[^"]+)js"/g).map((path) => join(dirname(file), `${path}ts`));
}

function layer(file: string): number {
  const index = layers.indexOf(file.split("/")[0]!);
  assert.ok(index >= 0, `${file} is in no layer of src/index.ts`);
  return index;
}

test("no file imports from a higher layer", () => {
  for (const file of files) {
    assert.deepEqual(imports(file).filter((other) => layer(other) > layer(file)), [], `${file} imports from a higher layer`);
  }
});

test("imports form no circles", () => {
  const done = new Set<string>();
  const visit = (file: string, path: string[]): void => {
    assert.ok(!path.includes(file), `a circle: ${[...path.slice(path.indexOf(file)), file].join(" → ")}`);
    if (!done.has(file)) {
      imports(file).forEach((other) => visit(other, [...path, file]));
      done.add(file);
    }
  };
  files.forEach((file) => visit(file, []));
});
