/** Submitting a task inside a database transaction. See docs/guides/outbox.md. */

import { shared } from "../core/shared.js";
import { checkSpecs } from "../core/spec-checks.js";
import { type Call, checkInputs } from "../tasks/call.js";

/** A database's SQL dialect. MariaDB is "mysql". */
export type Dialect = "postgres" | "mysql" | "sqlite";

/** A statement with its parameters. */
export interface Statement {
  sql: string;
  values: [task: string];
}

// Prisma sends a string as text, which needs a cast, and postgres.js would encode a parameter of the type json again.
// Knex demands a question mark for each value, and accepts one in a comment.
const PLACEHOLDERS: Record<Dialect, string> = { postgres: "$1::text::json /* ? */", mysql: "?", sqlite: "?" };

/**
 * Returns the statement that adds a task to the transactional outbox. Execute it in your transaction, with any
 * driver, and the task exists if and only if the transaction commits. Throws Refused for an unknown option or a value
 * out of range, which the relay would find only after the commit.
 */
export async function outboxInsert(dialect: Dialect, call: Call<unknown>): Promise<Statement> {
  if (!Object.hasOwn(PLACEHOLDERS, dialect)) {
    throw new TypeError(`outboxInsert(): got the dialect "${dialect}", want postgres, mysql or sqlite`);
  }
  await checkInputs([call]);
  if (call.options.requestId || call.options.afterItems?.length) {
    throw new TypeError("outboxInsert(): a task in the outbox cannot have a requestId or afterItems");
  }
  const spec = call.spec();
  checkSpecs({ "": JSON.parse(JSON.stringify(spec)) }, Infinity); // only the masters know their limit for callbacks
  const span = shared.tracing?.submit({ "taskraft.queue": spec.queue || "default", "taskraft.kind": spec.kind });
  span?.end();
  const sql = `INSERT INTO taskraft_outbox (task) VALUES (${PLACEHOLDERS[dialect]})`;
  return { sql, values: [JSON.stringify({ ...span?.fields, ...spec })] };
}
