// The calls of measure.mjs, with Taskraft's SDK.
import { connect, client, task, Worker } from "../../../sdk/typescript/dist/index.js";
import { threeSteps } from "./workflow.mjs";

const masters = process.env.BENCH_SERVERS.split(",");
const queue = process.env.BENCH_QUEUE;
connect({ masters });
const empty = task("empty", { queue }, async ({ n }) => n);
const order = task("order", { queue }, (n, { step }) => threeSteps(n, step));

export const work = (slots) => new Worker([empty], { slots });
export const fill = (count) => client().submitMany(Array.from({ length: count }, (_, n) => empty.call({ n })));
export const submit = () => empty.submit({ n: 1 });
export const roundTrips = async () => async () => (await submit()).result();
export const workOnWorkflows = (slots) => new Worker([order], { slots });
export const workflows = async () => (n) => order.run(n);

export async function waiting() {
  const answer = await fetch(`http://${masters[0]}/v1/queues/${queue}?consistency=linearizable`);
  return Number((await answer.json()).ready ?? 0);
}
