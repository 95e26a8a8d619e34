// The TypeScript SDK's worker of make bench-collector.
import { createRequire } from "node:module";

import { collector, task, work } from "../../sdk/typescript/dist/index.js";

const { Pool } = createRequire(new URL("../../.tools/pg/", import.meta.url))("pg");
const pool = new Pool({ connectionString: process.env.DATABASE_URL, max: 8 });

// Statements with a name are prepared, as the drivers of the other workers do by default.
const single = task("single", { queue: "rows" }, async ({ id, name }) => {
  await pool.query({ name: "one", text: "INSERT INTO events VALUES ($1, $2)", values: [id, name] });
});

const insert = collector(async (events) => {
  const values = [events.map(({ id }) => id), events.map(({ name }) => name)];
  await pool.query({ name: "many", text: "INSERT INTO events SELECT * FROM unnest($1::bigint[], $2::text[])", values });
});
const collected = task("collected", { queue: "rows" }, insert);

await work([single, collected], { slots: 200 });
