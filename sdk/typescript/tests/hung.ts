/** A worker program for health.test.ts, whose handler leaves a socket open. With the argument "catch", it catches the error. */

import { createServer } from "node:net";

import { task, work } from "taskraft";

const hang = task("hang", { queue: "program" }, () => new Promise(() => createServer().listen(0, "127.0.0.1")));
const mail = task("mail", { queue: "program" }, () => "sent");

try {
  await work([hang, mail], { slots: 1, exitWhenStuck: 0.5, drainTimeout: "1h" });
} catch (e) {
  if (process.argv[2] !== "catch") {
    throw e;
  }
}
