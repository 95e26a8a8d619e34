// The TypeScript worker of the cases for holds, declared schedules, limits, names and callbacks.

import { setTimeout as sleep } from "node:timers/promises";

import { periodic, Snooze, task, work } from "../../../sdk/typescript/dist/index.js";

const { QUEUE: queue, WORKER: id, APP: app, SCHEDULES: schedules } = process.env;

const send = task("send", { queue }, (input, attempt) => {
  if (input?.hold && attempt.number === 1) {
    throw new Snooze(input.seconds, "429", { hold: input.hold });
  }
});

const limited = task("limited", { queue, maxRunning: 2, rate: "20/s" }, ({ seconds }) => sleep(1000 * seconds));

const job = task("job", { queue, retryOn: RangeError }, (input, attempt) => {
  if (input?.fail) {
    throw input.fail === "transient" ? new RangeError(input.fail) : new TypeError(input.fail);
  }
  return attempt.requestId;
});

const ended = task("ended", { queue }, async (_, { inputs }) => {
  const all = await Array.fromAsync(inputs());
  return all.map((one) => `${one.requestId} ${one.state} ${one.reason}`).join("");
});

for (const [name, cron] of Object.entries(JSON.parse(schedules))) {
  periodic(send, cron, { name });
}

await work([send, limited, job, ended], { slots: 4, id, app });
