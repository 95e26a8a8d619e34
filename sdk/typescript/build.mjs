// Makes dist out of src: ES modules, and in dist/cjs the same as CommonJS. npm runs it when the package is
// installed from a folder or from git.
//
// For a folder that another project links to, npm installs neither the build tools nor the dependency ws. All are then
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

/** Converts an ES module to CommonJS, and returns any other file unchanged. */
function toCommonJs(ts, api, name, text) {
  if (!name.endsWith(".js")) {
    return text;
  }
  const compilerOptions = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2025, removeComments: true };
  return api.transpileModule(text, { compilerOptions, fileName: "module.js" }).outputText;
}

/** Returns the value of EMBEDDED: the roots and what they require, with a loader. `commonJsOf` returns a module's code. */
function embed(commonJsOf) {
  const bodies = new Map();
  const add = (name) => {
    if (!bodies.has(name)) {
      bodies.set(name, "");
      const resolved = commonJsOf(name).replace(/require\("(\.[^"]+)"\)/g, (_, path) => {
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

/**
 * Returns the ES modules with their code in one file, because Node takes longer to find and link many small modules than
 * to run them. Each original file re-exports its names from that file. Only taskraft/testing keeps its own code.
 */
async function bundle({ rollup }, files) {
  const names = [...files.keys()].filter((name) => name.endsWith(".js") && !name.startsWith("testing"));
  const nameOf = (id) => relative(dist, id).replaceAll("\\", "/");
  const compiled = {
    name: "compiled",
    resolveId: (path, importer) => (importer ? join(dirname(importer), path) : path),
    load: (id) => files.get(nameOf(id)),
  };
  const result = await rollup({
    input: Object.fromEntries(names.map((name) => [name.slice(0, -".js".length), join(dist, name)])),
    external: [/^node:/, /\.cjs$/],
    plugins: [compiled],
    preserveEntrySignatures: "strict",
    treeshake: false,
    onwarn: (warning, warn) => warning.code === "EMPTY_BUNDLE" || warn(warning), // a module may have only types
  });
  const { output } = await result.generate({
    manualChunks: () => "taskraft",
    chunkFileNames: "[name].js",
    hoistTransitiveImports: false,
    minifyInternalExports: false,
    paths: (id) => (id.endsWith(".cjs") ? `./${nameOf(id)}` : id),
  });
  return new Map([...files, ...output.map(({ fileName, code }) => [fileName, code])]);
}

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

async function build(modules) {
  const require = createRequire(join(modules, "typescript", "package.json"));
  const ts = require("typescript/sync");
  using api = new ts.API({ cwd: here });
  const compiled = compile(ts, api, modules);
  const embedded = JSON.stringify(embed((name) => toCommonJs(ts, api, name, compiled.get(name))));
  compiled.set("core/embedded.js", `export const EMBEDDED = ${embedded};\n`);
  const files = await bundle(require("rollup"), compiled);
  const commonJs = new Map([...files].map(([name, text]) => [name, toCommonJs(ts, api, name, text)]));
  commonJs.set("package.json", '{ "type": "commonjs" }\n');
  files.forEach((text, name) => write(join(dist, name), text));
  commonJs.forEach((text, name) => write(join(dist, "cjs", name), text));
}

const modules = join(here, "node_modules");
if (existsSync(join(modules, "typescript"))) {
  await build(modules);
} else {
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(here, "package.json"), "utf8"));
  const versions = { ...dependencies, ...devDependencies };
  const packages = ["typescript", "rollup", "@types/node", "@types/ws", "ws"].map((name) => `${name}@${versions[name]}`);
  const directory = mkdtempSync(join(tmpdir(), "taskraft-build-"));
  try {
    const npm = process.platform === "win32" ? "npm.cmd" : "npm";
    const flags = ["--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund", "--silent"];
    execFileSync(npm, ["install", ...flags, ...packages], { cwd: directory, stdio: "inherit", shell: npm !== "npm" });
    await build(join(directory, "node_modules"));
    cpSync(join(directory, "node_modules", "ws"), join(modules, "ws"), { recursive: true });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
