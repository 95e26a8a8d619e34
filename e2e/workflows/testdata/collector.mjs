// The TypeScript worker of the collector case.

import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

import { collector, Permanent, task, work } from "../../../sdk/typescript/dist/index.js";

const { QUEUE: queue, LEDGER: ledger, RELEASED: released, WORKER: id } = process.env;
const [INVALID_ROW, HELD_ROW, REJECTED_ROW] = [113, 120, -1];
const [HANGING_ROW, LOCKED_ROW, CRASHING_ROW] = [1005, 1500, 2000];

async function doubleRows(rows) {
  const isHeld = rows.some((row) => row === HELD_ROW || (row >= LOCKED_ROW && row < CRASHING_ROW));
  appendFileSync(`${ledger}-${queue}`, isHeld ? "held\n" : "call\n");
  while (isHeld && !existsSync(released)) {
    await setTimeout(10);
  }
  if (rows.includes(HANGING_ROW)) {
    await setTimeout(3_600_000);
  }
  if (rows.includes(CRASHING_ROW)) {
    process.exit(3);
  }
  if (rows.includes(REJECTED_ROW)) {
    throw new Permanent("rejected call");
  }
  return rows.map((row) => (row === INVALID_ROW ? new Permanent("invalid row") : 2 * row));
}

const double = collector(doubleRows, { size: 50, wait: 0.2 });
const doubleWhenFull = collector(doubleRows, { size: 4, wait: 3600 });
const record = task("record", { queue }, (row, attempt) => (row < CRASHING_ROW ? double : doubleWhenFull)(row, attempt));

await work([record], { slots: 100, id });
