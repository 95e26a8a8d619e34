// The workflow calls of measure.mjs, with DBOS. It is a library that runs a workflow in the caller's process.
import { createRequire } from "node:module";
import { threeSteps } from "./workflow.mjs";

const { DBOS } = createRequire(new URL("../../../.tools/workflows/", import.meta.url))("@dbos-inc/dbos-sdk");

export async function workflows() {
  const run = DBOS.registerWorkflow((n) => threeSteps(n, (name, action) => DBOS.runStep(action, { name })), { name: "order" });
  DBOS.setConfig({
    name: "bench",
    systemDatabaseUrl: `postgresql://bench@${process.env.BENCH_SERVERS}/postgres?sslmode=disable`,
    logLevel: "error",
    enableOTLP: false,
  });
  await DBOS.launch();
  return run;
}
