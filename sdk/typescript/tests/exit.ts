/**
 * check.sh loads this before each test file. A failed assertion can leave a worker or a server running, which
 * would keep the process alive until the whole stage times out. Unlike --test-force-exit, this also fails
 * a file that leaks one although its tests pass.
 */

import { after } from "node:test";
import { isMainThread } from "node:worker_threads";

const LIMIT = 60; // seconds, which include the file's own clean-up

if (isMainThread && process.env.NODE_TEST_CONTEXT && process.argv[1]?.endsWith(".test.js")) {
  process.execArgv.length = 0; // processes that a test forks must not load this
  after(() => {
    setTimeout(() => {
      console.error(`${LIMIT} s after the last test, these are still active: ${process.getActiveResourcesInfo().join(", ")}`);
      process.exit(1);
    }, 1000 * LIMIT).unref();
  });
}
