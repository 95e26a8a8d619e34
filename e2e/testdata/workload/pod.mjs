// The TypeScript worker of workload_test.go, and with a task's id its client.

import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

const { client, task, work } = await import(process.env.SDK);

const hold = task("hold", { queue: "typescript" }, async (_, attempt) => {
  let lines = 0;
  for (; !existsSync(process.env.FINISH); lines++) {
    await attempt.write(`${lines}\n`);
    await setTimeout(200);
  }
  return lines;
});

async function follow(sent) {
  const pieces = [];
  for await (const { output } of sent.follow()) {
    pieces.push(...output.map(({ data }) => data));
  }
  return Buffer.concat(pieces);
}

if (process.argv[2]) {
  const sent = client().task(Number(process.argv[2]));
  const [output] = await Promise.all([follow(sent), sent.result(), client().events({ task: sent.id, types: ["completed"] }).next()]);
  process.stdout.write(output);
} else {
  await work([hold]);
}
