// Makes dist out of src: ES modules, and in dist/cjs the same as CommonJS. npm runs it when the package is
// installed from a folder or from git.
//
// For a folder that another project links to, npm installs neither the compiler nor the dependency ws. Both are then
// fetched into a temporary folder, and ws is copied into this folder's node_modules.
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join, posix, relative } from "node:path";
import { fileURLToPath } from "node:url";

const here = fileURLToPath(new URL(".", import.meta.url));
const dist = join(here, "dist");

/** The modules that other threads and processes start with. See src/core/embedded.ts. */
const EMBEDDED_ROOTS = ["worker/standby-thread.js", "isolation/isolated.js", "isolation/process-tree.js"];

/** Returns the files of the ES modules and their declarations by their paths in dist, or exits on a type error. */
function compile(ts, api, modules) {
  const { options, fileNames } = api.parseConfigFile(join(here, "tsconfig.json"));
  const types = join(modules, "@types");
  const program = api.createProgram(fileNames, { ...options, skipLibCheck: true, typeRoots: [types], paths: { ws: [join(types, "ws", "index.d.ts")] } });
  const { outputFiles, diagnostics } = program.emitToString();
  const errors = [program.getProgramDiagnostics(), program.getSyntacticDiagnostics(), program.getSemanticDiagnostics(), diagnostics].flat();
  if (errors.length > 0) {
    throw new Error(`the source does not compile:\n${ts.formatDiagnostics(errors, api)}`);
  }
  const paths = [...outputFiles.keys()].sort();
  return new Map(paths.map((path) => [relative(dist, path).replaceAll("\\", "/"), outputFiles.get(path).text]));
}

function toCommonJs(ts, api, text) {
  const compilerOptions = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2025, removeComments: true };
  return api.transpileModule(text, { compilerOptions, fileName: "module.js" }).outputText;
}

/** Returns the value of EMBEDDED: the roots and what they require, with a loader. */
function embed(commonJs) {
  const bodies = new Map();
  const add = (name) => {
    if (!bodies.has(name)) {
      bodies.set(name, "");
      const resolved = commonJs.get(name).replace(/require\("(\.[^"]+)"\)/g, (_, path) => {
        const needed = posix.join(posix.dirname(name), path);
        add(needed);
        return `load("${needed}")`;
      });
      bodies.set(name, resolved.replace(/^ +/gm, ""));
    }
  };
  EMBEDDED_ROOTS.forEach(add);
  return [
    "const modules = {",
    ...[...bodies].map(([name, body]) => `"${name}"(module, exports) {\n${body}},`),
    "};",
    "const loaded = {};",
    "function load(name) {",
    "if (!loaded[name]) modules[name]((loaded[name] = { exports: {} }), loaded[name].exports);",
    "return loaded[name].exports;",
    "}",
    "return load;",
    "//# sourceURL=taskraft-embedded.js",
  ].join("\n");
}

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function build(modules) {
  const ts = createRequire(join(modules, "typescript", "package.json"))("typescript/sync");
  using api = new ts.API({ cwd: here });
  const files = compile(ts, api, modules);
  const commonJs = new Map([...files].map(([name, text]) => [name, name.endsWith(".js") ? toCommonJs(ts, api, text) : text]));
  const embedded = JSON.stringify(embed(commonJs));
  files.set("core/embedded.js", `export const EMBEDDED = ${embedded};\n`);
  commonJs.set("core/embedded.js", `exports.EMBEDDED = ${embedded};\n`);
  commonJs.set("package.json", '{ "type": "commonjs" }\n');
  files.forEach((text, name) => write(join(dist, name), text));
  commonJs.forEach((text, name) => write(join(dist, "cjs", name), text));
}

const modules = join(here, "node_modules");
if (existsSync(join(modules, "typescript"))) {
  build(modules);
} else {
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(here, "package.json"), "utf8"));
  const versions = { ...dependencies, ...devDependencies };
  const packages = ["typescript", "@types/node", "@types/ws", "ws"].map((name) => `${name}@${versions[name]}`);
  const directory = mkdtempSync(join(tmpdir(), "taskraft-build-"));
  try {
    const npm = process.platform === "win32" ? "npm.cmd" : "npm";
    const flags = ["--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund", "--silent"];
    execFileSync(npm, ["install", ...flags, ...packages], { cwd: directory, stdio: "inherit", shell: npm !== "npm" });
    build(join(directory, "node_modules"));
    cpSync(join(directory, "node_modules", "ws"), join(modules, "ws"), { recursive: true });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
