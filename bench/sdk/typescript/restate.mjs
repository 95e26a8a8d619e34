// The workflow calls of measure.mjs, with Restate. The worker is a service endpoint, which Restate calls.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http2";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";
import { threeSteps } from "./workflow.mjs";

const require = createRequire(new URL("../../../.tools/workflows/", import.meta.url));
const { createEndpointHandler, workflow, serde } = require("@restatedev/restate-sdk");
const { connect, rpc } = require("@restatedev/restate-sdk-clients");

const [admin, ...nodes] = process.env.BENCH_SERVERS.split(",").map((address) => `http://${address}`);
const name = process.env.BENCH_QUEUE;

/** Retries a request while the cluster starts. */
async function untilOK(request) {
  for (const end = Date.now() + 60_000; ; await setTimeout(100)) {
    const answer = await request();
    const text = await answer.text();
    if (answer.ok) {
      return;
    }
    if (Date.now() > end) {
      throw new Error(`${answer.url}: ${text}`);
    }
  }
}

const post = (url, body) => fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) });

export async function workOnWorkflows() {
  const run = (ctx, n) => threeSteps(n, (step, action) => ctx.run(step, action));
  const server = createServer(createEndpointHandler({ services: [workflow({ name, handlers: { run } })] }));
  await once(server.listen(0, "127.0.0.1"), "listening");
  await untilOK(() => post(`${admin}/deployments`, { uri: `http://127.0.0.1:${server.address().port}` }));
}

export async function workflows() {
  // Many keys, because each partition becomes ready at its own time.
  for (let i = 0; i < 32; i++) {
    await Promise.all(nodes.map((url) => untilOK(() => post(`${url}/${name}/${randomUUID()}/run`, 0))));
  }
  const clients = nodes.map((url) => connect({ url }));
  const opts = rpc.opts({ input: serde.json, output: serde.json });
  // One request, where workflowSubmit and workflowAttach would take two.
  return (n) => clients[n % clients.length].call({ service: name, key: randomUUID(), handler: "run", parameter: n, opts });
}
