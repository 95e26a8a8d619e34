/** Loads the package ws. This file is CommonJS in both builds, because only `require` loads a package synchronously. */

/**
 * Returns the WebSocket client of ws. The package is loaded on first use: a process that only submits starts faster
 * without it, and the heartbeat thread, which opens no WebSocket, cannot resolve packages.
 */
function loadWs(): unknown {
  // In a bundle with the format ESM, esbuild leaves ws to find Node's modules through a global `require`. The global
  // exists only during this synchronous call, so no code of the application sees it.
  const { createRequire } = process.getBuiltinModule("node:module");
  const previous = Object.getOwnPropertyDescriptor(globalThis, "require");
  Reflect.defineProperty(globalThis, "require", { value: createRequire(process.execPath), configurable: true });
  try {
    return require("ws");
  } finally {
    Reflect.deleteProperty(globalThis, "require");
    Object.defineProperties(globalThis, previous ? { require: previous } : {});
  }
}

export = loadWs;
