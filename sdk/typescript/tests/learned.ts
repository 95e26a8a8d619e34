/** A program for each runtime: its calls move from the configured address to a member that it has learned. */

import { Client, fromEnvironment } from "taskraft";

const { masters } = new Client(fromEnvironment());
await masters.get("/first");
const before = await masters.get("/next");
const after = await masters.get("/next");
console.log(before.port && before.port === after.port ? "the same connection" : `the ports ${before.port} and ${after.port}`);
