// compat.mjs RELEASED CURRENT: reports breaking changes between two copies of sdk/typescript.
//
// Every released export must still exist with all its members, and the compiler must accept each
// current value where the released one is expected.
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";

const [released, current] = process.argv.slice(2).map((directory) => resolve(directory));
const require = createRequire(join(current, "package.json"));
const ts = { ...require("typescript/ast"), ...require("typescript/sync") };
const api = new ts.API();
const scratch = mkdtempSync(join(tmpdir(), "taskraft-compat-"));

const options = {
  ...api.parseConfigFile(join(current, "tsconfig.json")).options,
  typeRoots: [join(current, "node_modules", "@types")],
  skipLibCheck: true,
  rootDir: undefined,
};

/**
 * Members that a release declared by accident, by the file that has them. They are the SDK's own plumbing: no page
 * has described them, and the types of most were never exported.
 */
const INTERNAL = {
  "client.d.ts": ["forQueues", "checkFollowing"],
  "masters.d.ts": ["wires", "at"],
  "attempt.d.ts": ["overdue", "live", "link", "park", "record", "stop"],
};

/**
 * Conditional types that have changed in a compatible way, which this comparison cannot see. `Sent` maps a bigint to
 * `any`, and sdk/typescript/tests/everyday.test.ts checks that its released uses still compile.
 */
const WIDENED = ["Sent"];

/** Names the entry points of the released package, such as "index". */
function entryPoints() {
  const { exports } = JSON.parse(readFileSync(join(released, "package.json"), "utf8"));
  const declarations = Object.values(exports).flatMap((entry) => (entry.import ?? entry).types ?? []);
  return declarations.map((types) => types.replace(/^\.\/dist\/|\.d\.ts$/g, ""));
}

/** Lists the files that `declare` has written for a copy. */
function declarationFiles(name) {
  return globSync("**/*.d.ts", { cwd: join(scratch, name) }).map((file) => join(scratch, name, file));
}

/** Writes a copy's declarations without private members, which would make equal classes incompatible. */
function declare(directory, name) {
  const rootDir = join(directory, "src");
  const roots = entryPoints().map((entry) => join(rootDir, `${entry}.ts`));
  const emit = { ...options, rootDir, outDir: join(scratch, name), emitDeclarationOnly: true, stripInternal: true, noCheck: true };
  api.createProgram(roots, emit).emit();
  for (const file of declarationFiles(name)) {
    const internal = new RegExp(`^ +([gs]et |readonly )?(${INTERNAL[basename(file)]?.join("|") ?? "(?!)"})[(:].*;$`, "gm");
    writeFileSync(file, readFileSync(file, "utf8").replace(/^\s*(#private;|private (?!constructor).*;)$/gm, "").replace(internal, ""));
  }
}

/**
 * Lets the released copy import its unchanged conditional types from the current one. While their parameters are
 * generic, the compiler takes two such types for equal only if they have the same declaration.
 */
function shareConditionalTypes() {
  const isConditional = (node) => ts.isConditionalTypeNode(node) || node.forEachChild(isConditional);
  const currentFiles = declarationFiles("current");
  for (const file of declarationFiles("released")) {
    let text = readFileSync(file, "utf8");
    const source = api.createSourceFile(file, text).sourceFile;
    for (const alias of source.statements.filter((node) => ts.isTypeAliasDeclaration(node) && isConditional(node))) {
      const [name, declaration] = [alias.name.text, alias.getText()];
      const wanted = WIDENED.includes(name) ? `export type ${name}<` : declaration;
      const twin = currentFiles.find((other) => basename(other) === basename(file) && readFileSync(other, "utf8").includes(wanted));
      if (!twin) continue;
      if (!declaration.startsWith("export")) writeFileSync(twin, readFileSync(twin, "utf8").replace(declaration, `export ${declaration}`));
      const from = JSON.stringify(twin.replace(/\.d\.ts$/, ".js"));
      const again = declaration.startsWith("export") ? `\nexport type { ${name} };` : "";
      text = text.replace(declaration, `import type { ${name} } from ${from};${again}`);
    }
    writeFileSync(file, text);
  }
}

/**
 * Removes the new values of the API's enums from the current records. As in the .proto files, they are compatible. The
 * compiler reports only the first difference, so they would also hide every real break.
 */
function dropNewEnumValues() {
  const [before, after] = ["released", "current"].map((name) => declarationFiles(name).find((file) => basename(file) === "records.d.ts"));
  if (!before) return;
  const known = readFileSync(before, "utf8");
  writeFileSync(after, readFileSync(after, "utf8").replace(/ \| ("[A-Z_]+")/g, (member, value) => (known.includes(value) ? member : "")));
}

/** Lists the released exports and members that are gone, and the members that became mandatory. */
function missing(checker, before, after) {
  const target = (symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol);
  const exported = (file) => new Map(checker.getExportsOfModule(checker.getSymbolAtLocation(file)).map((s) => [s.name, target(s)]));
  const members = (symbol) => new Map(checker.getPropertiesOfType(checker.getDeclaredTypeOfSymbol(symbol)).map((s) => [s.name, s]));
  const optional = (symbol) => (symbol.flags & ts.SymbolFlags.Optional) !== 0;
  const problems = [];
  const now = exported(after);
  for (const [name, symbol] of exported(before)) {
    if (!now.has(name)) {
      problems.push(`${name} was removed`);
      continue;
    }
    const [old, fresh] = [members(symbol), members(now.get(name))];
    for (const member of old.keys()) {
      if (!member.startsWith("__@") && !fresh.has(member)) problems.push(`${name}.${member} was removed`);
    }
    // Users write the values of option types, so those must not demand more than before.
    if (!/(Options|Settings)$/.test(name)) continue;
    for (const [member, property] of fresh) {
      const demanded = old.has(member) && !optional(old.get(member));
      if (!optional(property) && !demanded) problems.push(`${name}.${member} is now required`);
    }
  }
  return problems;
}

/** Writes a module that compiles only if an entry point is compatible, and returns its path. */
function writeCheck(entry) {
  const check = join(scratch, `${entry}.ts`);
  const imports = `import * as released from "./released/${entry}.js";\nimport * as current from "./current/${entry}.js";\n`;
  writeFileSync(check, `${imports}export const check: typeof released = current;\n`);
  return check;
}

function compare(program, entry) {
  const errors = program.getSemanticDiagnostics(join(scratch, `${entry}.ts`)).map((error) => ts.flattenDiagnosticMessage(error, "\n"));
  const [before, after] = ["released", "current"].map((name) => program.getSourceFile(join(scratch, name, `${entry}.d.ts`)));
  const gone = after ? missing(program.getProject().checker, before, after) : [];
  return [...gone, ...errors].map((problem) => `${entry}: ${problem.replaceAll(`${scratch}/`, "")}`);
}

try {
  writeFileSync(join(scratch, "package.json"), '{"type": "module"}');
  declare(released, "released");
  declare(current, "current");
  shareConditionalTypes();
  dropNewEnumValues();
  // With strict function types, a new method of a class would break every function that takes the class.
  const program = api.createProgram(entryPoints().map(writeCheck), { ...options, noEmit: true, declaration: false, strictFunctionTypes: false });
  const problems = entryPoints().flatMap((entry) => compare(program, entry));
  for (const problem of problems) console.log(problem);
  process.exitCode = problems.length > 0 ? 1 : 0;
} finally {
  api.close();
  rmSync(scratch, { recursive: true, force: true });
}
