// Submits one task for each line of input: see script in sdks.go.
import { createInterface } from "node:readline";

import { call, connect } from "taskraft";

const { TASKRAFT_TOKEN: token, TASKRAFT_CA_FILE: caFile, TASKRAFT_TRUST_PROXY: trustProxy } = process.env;
let route;
let client;
for await (const line of createInterface({ input: process.stdin })) {
  if (line !== route) {
    route = line;
    client?.close();
    client = connect({ masters: line.split(" ").slice(1), token, caFile, trustProxy });
  }
  console.log(await client.submit(call("nothing")).then(() => "ok", String));
}
