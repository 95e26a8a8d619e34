// The TypeScript worker of the cases for holds and declared schedules.

import { periodic, Snooze, task, work } from "../../../sdk/typescript/dist/index.js";

const { QUEUE: queue, WORKER: id, APP: app, SCHEDULES: schedules } = process.env;

const send = task("send", { queue }, (input, attempt) => {
  if (input?.hold && attempt.number === 1) {
    throw new Snooze(input.seconds, "429", { hold: input.hold });
  }
});

for (const [name, cron] of Object.entries(JSON.parse(schedules))) {
  periodic(send, cron, { name });
}

await work([send], { slots: 4, id, app });
