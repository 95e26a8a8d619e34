package outbox

import (
	"fmt"
	"strings"
)

// Dialect is a database's SQL dialect. Its value is the name that the taskraft-outbox command
// accepts.
type Dialect string

// The supported databases.
const (
	PostgreSQL Dialect = "postgres"
	MySQL      Dialect = "mysql" // MySQL 8.0.13 or later, and MariaDB 10.6 or later
	SQLite     Dialect = "sqlite"
)

// sqlSyntax holds the SQL fragments that differ between the databases.
type sqlSyntax struct {
	// nowExpr is an expression for the database's time, which all relays share, in Unix milliseconds.
	// It avoids local time, in which an hour repeats when daylight saving ends.
	nowExpr string
	// sizeExpr is an expression for the size of the task column in bytes.
	sizeExpr string
	// needsConversionExpr is an expression that is true if the connection would not return the task
	// column as UTF-8.
	needsConversionExpr string
	// beginRead and beginWrite start a transaction. The isolation level is set for each
	// transaction, because the connection may belong to the application's pool, or be shared
	// through PgBouncer.
	beginRead, beginWrite []string
	// table names the table in a statement that locks rows. MySQL locks, and waits for, every row
	// that it examines, and prefers to scan a small table unless it is forced to use the key.
	table string
	// deleteFrom is a DELETE statement up to its WHERE clause.
	deleteFrom string
	// lockClause is the suffix that makes a SELECT lock rows without waiting for them.
	lockClause string
}

var (
	// The timeout frees the row locks of a relay that freezes or loses its network.
	beginPostgreSQL = []string{"BEGIN ISOLATION LEVEL READ COMMITTED", "SET LOCAL idle_in_transaction_session_timeout = '10s'"}
	// READ COMMITTED takes no gap locks, which would block the application's inserts.
	beginMySQL = []string{"SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "START TRANSACTION"}
)

var syntaxes = map[Dialect]sqlSyntax{
	PostgreSQL: {
		nowExpr: "(extract(epoch from now()) * 1000)::bigint", sizeExpr: "octet_length(task::text)",
		needsConversionExpr: "(current_setting('client_encoding') <> 'UTF8' AND task::text ~ '[^[:ascii:]]')",
		beginRead:           beginPostgreSQL, beginWrite: beginPostgreSQL,
		table: "taskraft_outbox", deleteFrom: "DELETE FROM taskraft_outbox", lockClause: " FOR UPDATE SKIP LOCKED",
	},
	MySQL: {
		nowExpr: "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01 00:00:00', UTC_TIMESTAMP(3)) DIV 1000)", sizeExpr: "LENGTH(task)",
		needsConversionExpr: "0",
		beginRead:           beginMySQL, beginWrite: beginMySQL,
		table:      "taskraft_outbox FORCE INDEX (PRIMARY)",
		deleteFrom: "DELETE taskraft_outbox FROM taskraft_outbox FORCE INDEX (PRIMARY)", // only this form accepts an index hint
		lockClause: " FOR UPDATE SKIP LOCKED",
	},
	SQLite: {
		nowExpr: "CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)", sizeExpr: "length(CAST(task AS BLOB))",
		needsConversionExpr: "0",
		beginRead:           []string{"BEGIN"}, beginWrite: []string{"BEGIN IMMEDIATE"},
		table: "taskraft_outbox", deleteFrom: "DELETE FROM taskraft_outbox",
	},
}

// Schema returns the statement that creates the outbox table if it does not exist.
func (d Dialect) Schema() string {
	columns := map[Dialect][4]string{
		PostgreSQL: {
			"bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY", "uuid NOT NULL DEFAULT gen_random_uuid()",
			"json NOT NULL", "timestamptz NOT NULL DEFAULT now()",
		},
		MySQL: {
			"bigint AUTO_INCREMENT PRIMARY KEY", "char(36) NOT NULL DEFAULT (uuid())",
			"longtext CHARACTER SET utf8mb4 NOT NULL CHECK (json_valid(task))", "datetime(3) NOT NULL DEFAULT (utc_timestamp(3))",
		},
		SQLite: {
			"integer PRIMARY KEY AUTOINCREMENT", "text NOT NULL DEFAULT (lower(hex(randomblob(16))))",
			"text NOT NULL CHECK (json_valid(task))", "text NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now'))",
		},
	}[d]
	return fmt.Sprintf(`CREATE TABLE IF NOT EXISTS taskraft_outbox (
  seq        %s,
  id         %s,
  task       %s,
  created_at %s,
  -- The rest is the relays'.
  sent_at    bigint,                    -- when it was first sent, in milliseconds since 1970
  held_until bigint NOT NULL DEFAULT 0, -- until then a relay has it, or its queue backs off
  holder     char(32),
  sent_until bigint NOT NULL DEFAULT 0, -- by the masters' clock, no submit of it counts later
  sent_ids   text,                      -- the row stands for tasks that are submitted: whose ids they know
  refused    text                       -- why it will never be a task; set it to NULL to try again
)`, columns[0], columns[1], columns[2], columns[3])
}

// validate returns an error for an unsupported dialect.
func (d Dialect) validate() error {
	if _, ok := syntaxes[d]; !ok {
		return fmt.Errorf("outbox: got dialect %q, want %s, %s or %s", string(d), PostgreSQL, MySQL, SQLite)
	}
	return nil
}

// translate converts a statement with the placeholders ?, NOW, SIZE, TABLE and REMOVE to the
// dialect.
func (d Dialect) translate(statement string) string {
	s := syntaxes[d]
	statement = strings.NewReplacer("NOW", s.nowExpr, "SIZE", s.sizeExpr, "TABLE", s.table, "REMOVE", s.deleteFrom).Replace(statement)
	if d != PostgreSQL {
		return statement
	}
	var b strings.Builder
	n := 0
	for _, r := range statement {
		if r == '?' {
			n++
			fmt.Fprintf(&b, "$%d", n)
			continue
		}
		b.WriteRune(r)
	}
	return b.String()
}
