/** Submits a task inside a database transaction, through the transactional outbox. See docs/guides/outbox.md. */

import { shared } from "../core/shared.js";
import { checkSpecs } from "../core/spec-checks.js";
import { type Call, checkInputs } from "../tasks/call.js";

/** The SQL dialect of a database. Use "mysql" for MariaDB. */
export type Dialect = "postgres" | "mysql" | "sqlite";

/** An SQL statement with its parameters, to pass to a database driver. */
export interface Statement {
  /** The text of the statement, with one placeholder. */
  sql: string;
  /** The value of the statement's placeholder: the task as JSON. */
  values: [task: string];
}

// The PostgreSQL placeholder suits several drivers. Prisma sends a string as text, which needs a cast to json.
// postgres.js would encode a parameter of the type json a second time. Knex requires a question mark for each value,
// and accepts a question mark inside an SQL comment.
const PLACEHOLDERS: Record<Dialect, string> = { postgres: "$1::text::json /* ? */", mysql: "?", sqlite: "?" };

/**
 * Returns the SQL statement that adds a task to the transactional outbox. Execute the statement in your transaction,
 * with any driver. The task is then submitted if and only if the transaction commits.
 *
 * @param dialect The SQL dialect of your database.
 * @param call The task to submit, from `task.call(input)`.
 * @throws `Refused` if an option is unknown or out of range. The outbox relay would detect that only after the commit.
 * @throws `InvalidInput` if the input does not match the task's schema.
 * @throws `TypeError` if the dialect is unknown, or the call has `afterItems`.
 * @example
 * ```ts
 * import { outboxInsert, task } from "taskraft";
 *
 * const welcome = task("welcome", (to: string) => console.log(to));
 * const { sql, values } = await outboxInsert("postgres", welcome.call("ada@example.org"));
 * console.log(sql, values); // pass both to your driver, inside the transaction
 * ```
 */
export async function outboxInsert(dialect: Dialect, call: Call<unknown>): Promise<Statement> {
  if (!Object.hasOwn(PLACEHOLDERS, dialect)) {
    throw new TypeError(`outboxInsert(): got the dialect "${dialect}", want postgres, mysql or sqlite`);
  }
  await checkInputs([call]);
  if (call.options.afterItems?.length) {
    throw new TypeError("outboxInsert(): a task in the outbox cannot have afterItems");
  }
  const spec = call.spec();
  // The size of a callback's payload is not checked, because only the masters know that limit.
  checkSpecs({ "": JSON.parse(JSON.stringify(spec)) }, Infinity);
  const span = shared.tracing?.submit({ "taskraft.queue": spec.queue || "default", "taskraft.kind": spec.kind });
  span?.end();
  const sql = `INSERT INTO taskraft_outbox (task) VALUES (${PLACEHOLDERS[dialect]})`;
  return { sql, values: [JSON.stringify({ ...span?.fields, ...spec })] };
}
