/** Locates the taskraft binary. This file is CommonJS in both builds, because only `require.resolve` works in both. */

/**
 * Returns the path of the binary: TASKRAFT_BINARY if it is set, or else the binary of the installed platform package.
 * Without either, it returns a name to look up in the PATH.
 */
function findBinary(): string {
  if (process.env.TASKRAFT_BINARY) {
    return process.env.TASKRAFT_BINARY;
  }
  const file = `taskraft-${process.platform}-${process.arch}/bin/taskraft${process.platform === "win32" ? ".exe" : ""}`;
  try {
    return require.resolve(file, { paths: [__dirname, process.cwd()] });
  } catch {
    return "taskraft";
  }
}

export = findBinary;
