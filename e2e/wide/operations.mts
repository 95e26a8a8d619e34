// The operations of the TypeScript SDK, and their floors. script.go describes the protocol on stdin and stdout.
import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, writeSync } from "node:fs";
import { request as httpRequest } from "node:http";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { type Attempt, client, Keys, periodic, type Submitted, type Task, task, Worker } from "../../sdk/typescript/dist/index.js";

interface Order {
  id: number;
  email: string;
  paid: boolean;
  note: string;
  lines: { sku: string; count: number; price: number }[];
}
type Operation = (queue: string) => Promise<unknown>;
type Handler = Task<undefined, string[]>;

const DIRECTORY = process.env.WIDE_DIR;
const ORDERS: Order[] = JSON.parse(readFileSync(`${DIRECTORY}/orders.json`, "utf8"));
const EMAILS = ORDERS.map((order) => order.email);
const NOTES = ORDERS.map((order) => `${order.note}\n`).join("");
const TASKS_PER_CALL = 1000;
const SLOTS = 64;
const POLL_MS = 20;

/** A Standard Schema without a library, so that the row measures the SDK's part of a validation. */
const orderSchema = {
  "~standard": {
    version: 1 as const,
    vendor: "wide",
    validate: (value: unknown) => (typeof (value as Order).email === "string" ? { value: value as Order } : { issues: [{ message: "no email" }] }),
  },
};

const emailOf = (order: Order): string => order.email;
const ship = task("ship", emailOf);
const shipTyped = task("ship-typed", { input: orderSchema }, emailOf);
const shipEncrypted = task("ship-encrypted", { keys: Keys.read(`${DIRECTORY}/keys.json`) }, emailOf);
const shipAll = task("ship-all", (orders: Record<string, Order[]>) => Object.keys(orders));
const remind = task("remind", emailOf);

function reportOrders(_: undefined, attempt: Attempt): string[] {
  for (const order of ORDERS) {
    attempt.progress(order.id / ORDERS.length, order.email);
    attempt.write(`${order.note}\n`);
  }
  return EMAILS;
}

const reportOnLoop = task("report", reportOrders);
export const reportInThread = task("report-thread", { isolate: "thread", module: import.meta.url }, reportOrders);
export const reportInProcess = task("report-process", { isolate: "process", module: import.meta.url }, reportOrders);
const reportToFile = task("report-to-file", () => {
  const file = openSync(`${DIRECTORY}/notes`, "w");
  ORDERS.forEach((order) => writeSync(file, `${order.note}\n`));
  closeSync(file);
  return EMAILS;
});
const steps = task("steps", (_: undefined, { step }) => inTurn(ORDERS, (order) => step(String(order.id), () => order.email)));
const children = task("children", (_: undefined, { fanOut, queue }) => fanOut("ship", calls(ship, queue)));
const signals = task("signals", (_: undefined, { waitSignal }) => inTurn(ORDERS, () => waitSignal<string>("email")));

/** Calls `run` for one item after the other. */
function inTurn<Item, Result>(items: Iterable<Item>, run: (item: Item) => PromiseLike<Result>): Promise<Result[]> {
  return Array.fromAsync(items, run);
}

function calls(definition: Task<Order, string>, queue: string, orders = ORDERS): ReturnType<typeof ship.call>[] {
  const inQueue = definition.using({ queue });
  return orders.map((order) => inQueue.call(order));
}

function* orderGroups(): Generator<Order[]> {
  for (let start = 0; start < ORDERS.length; start += TASKS_PER_CALL) {
    yield ORDERS.slice(start, start + TASKS_PER_CALL);
  }
}

async function fillQueue(queue: string, definition: Task<Order, string> = ship): Promise<Submitted<string>[]> {
  return (await inTurn(orderGroups(), (group) => client().submitMany(calls(definition, queue, group)))).flat();
}

let driverLines: AsyncIterableIterator<string>;

async function timed<Result>(run: () => Promise<Result>): Promise<Result> {
  console.log("start");
  await driverLines.next();
  const result = await run();
  console.log("stop");
  await driverLines.next();
  return result;
}

async function working<Result>(queue: string, handlers: Task<any, unknown>[], run: () => Promise<Result>): Promise<Result> {
  const worker = new Worker([ship, ...handlers], { queues: { [queue]: 1 }, slots: SLOTS });
  try {
    return await run();
  } finally {
    await worker.stop();
  }
}

function request(path: string, body?: object): Promise<any> {
  const options = { method: body ? "POST" : "GET", headers: { "content-type": "application/json" } };
  return new Promise((resolve, reject) => {
    const sent = httpRequest(`http://${process.env.TASKRAFT_HTTP}${path}`, options, (response) => resolve(json(response)));
    sent.on("error", reject).end(JSON.stringify(body));
  });
}

const bareTask = (queue: string, payload: object): object => ({ queue, kind: "ship", payload });

function submitting(submit: Operation, count = ORDERS.length): Operation {
  return async (queue) => {
    await timed(() => submit(queue));
    assert.equal((await client().queues.get(queue)).ready, count);
  };
}

function submitOne(queue: string): Promise<unknown> {
  const inQueue = ship.using({ queue });
  return inTurn(ORDERS, (order) => inQueue.submit(order));
}

function bareSubmitMany(queue: string): Promise<unknown> {
  return inTurn(orderGroups(), (group) => request("/v1/tasks:batch", { tasks: group.map((order) => bareTask(queue, order)) }));
}

async function bareSubmitLarge(queue: string): Promise<void> {
  const { blob } = await request(`/v1/blobs?queue=${queue}`, { [queue]: ORDERS });
  await request("/v1/tasks", { queue, payload_blob: blob });
}

async function submitBatch(queue: string): Promise<void> {
  await client().batch(calls(ship, queue));
  await poll(async () => (await client().queues.get(queue)).scheduled === 0); // the master releases a large batch in parts
}

async function bareList(queue: string, token = ""): Promise<{ id: string }[]> {
  const page = await request(`/v1/tasks?filter=queue%3D${queue}&page_size=${TASKS_PER_CALL}&page_token=${token}`);
  return page.next_page_token ? [...page.tasks, ...(await bareList(queue, page.next_page_token))] : page.tasks;
}

function reading(read: (queue: string, tasks: Submitted<string>[]) => Promise<{ id: number | string }[]>): Operation {
  return async (queue) => {
    const tasks = await fillQueue(queue);
    const records = await timed(() => read(queue, tasks));
    assert.deepEqual(records.map(({ id }) => Number(id)).toSorted((a, b) => a - b), tasks.map(({ id }) => id));
  };
}

async function work(queue: string): Promise<void> {
  const tasks = await fillQueue(queue);
  const last = await timed(() => working(queue, [], () => inTurn(tasks.slice(-SLOTS), (sent) => sent.result())));
  assert.deepEqual(last, EMAILS.slice(-SLOTS));
  assert.equal(await client().tasks.count(`queue=${queue} state=SUCCEEDED`), ORDERS.length);
}

function running(run: (inQueue: typeof ship) => Promise<string[]>): Operation {
  return async (queue) => assert.deepEqual(await working(queue, [], () => timed(() => run(ship.using({ queue })))), EMAILS);
}

/** Times one task that loops over the orders. */
function runHandler(handler: Handler, queue: string): Promise<Submitted<string[]>> {
  const inQueue = handler.using({ queue, completeOutput: true });
  return working(queue, [handler], async () => {
    if (handler === reportInThread || handler === reportInProcess) {
      await inQueue.run(); // starts the thread or process
    }
    const [sent, emails] = await timed(async () => {
      const submitted = await inQueue.submit();
      await inTurn(handler === signals ? EMAILS : [], (email) => submitted.signal("email", email));
      return [submitted, await submitted.result()] as const;
    });
    assert.deepEqual(emails, EMAILS);
    return sent;
  });
}

async function report(handler: Handler, queue: string): Promise<void> {
  const sent = await runHandler(handler, queue);
  const chunks = await Array.fromAsync(sent.output({ complete: true }), (chunk) => chunk.data);
  assert.equal(Buffer.concat(chunks).toString(), NOTES);
}

async function writeNotes(queue: string): Promise<void> {
  await runHandler(reportToFile, queue);
  assert.equal(readFileSync(`${DIRECTORY}/notes`, "utf8"), NOTES);
}

const addSchedule = (name: string, input: Order): unknown => periodic(remind, process.env.WIDE_CRON!, { name, input });

async function poll(holds: () => Promise<boolean>): Promise<void> {
  if (!(await holds())) {
    await setTimeout(POLL_MS);
    await poll(holds);
  }
}

let storedSchedules: Promise<void> | undefined;

function storeSchedules(): Promise<void> {
  ORDERS.forEach((order) => addSchedule(`order-${order.id}`, order));
  return working("default", [remind], () => poll(async () => (await Array.fromAsync(client().schedules.list())).length >= ORDERS.length));
}

/** Times the start of a worker whose schedules are stored, except for one, which shows when it has compared them. */
async function declare(queue: string): Promise<void> {
  storedSchedules ??= storeSchedules();
  await storedSchedules;
  addSchedule(queue, ORDERS[0]!);
  await timed(() => working("default", [remind], () => poll(async () => (await request(`/v1/schedules/${queue}`)).name === queue)));
}

const OPERATIONS: Record<string, Operation> = {
  "bare-submit-one": submitting((queue) => inTurn(ORDERS, (order) => request("/v1/tasks", bareTask(queue, order)))),
  "submit-one": submitting(submitOne),
  "bare-submit-many": submitting(bareSubmitMany),
  "submit-many": submitting(fillQueue),
  "submit-typed": submitting((queue) => fillQueue(queue, shipTyped)),
  "submit-encrypted": submitting((queue) => fillQueue(queue, shipEncrypted)),
  "bare-submit-large": submitting(bareSubmitLarge, 1),
  "submit-large": submitting((queue) => shipAll.using({ queue }).submit({ [queue]: ORDERS }), 1),
  "submit-batch": submitting(submitBatch),
  "bare-get": reading((_, tasks) => inTurn(tasks, ({ id }) => request(`/v1/tasks/${id}`))),
  get: reading((_, tasks) => inTurn(tasks, (sent) => sent.get())),
  "bare-list": reading((queue) => bareList(queue)),
  list: reading((queue) => Array.fromAsync(client().tasks.list(`queue=${queue}`))),
  work,
  "run-one": running((inQueue) => inTurn(ORDERS, (order) => inQueue.run(order))),
  "run-many": running((inQueue) => Promise.all(ORDERS.map((order) => inQueue.run(order)))),
  "report-to-file": writeNotes,
  report: (queue) => report(reportOnLoop, queue),
  "report-thread": (queue) => report(reportInThread, queue),
  "report-process": (queue) => report(reportInProcess, queue),
  steps: (queue) => runHandler(steps, queue),
  children: (queue) => runHandler(children, queue),
  signals: (queue) => runHandler(signals, queue),
  declare,
};

if (import.meta.main) {
  driverLines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  for await (const line of driverLines) {
    const [name, queue] = line.split(" ") as [string, string];
    await OPERATIONS[name]!(queue);
    console.log("done");
  }
}
