package outbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"regexp"
	"time"
)

// transactionTimeout limits a transaction, from connecting to its commit. After a failover, the
// connections to the old server may stay open without ever answering.
const transactionTimeout = 10 * time.Second

// errRollback rolls a transaction back although no statement has failed.
var errRollback = errors.New("rolled back")

// outboxTable is taskraft_outbox as one relay sees it. None of its statements waits for a transaction of
// the application: rows are found without a lock, and locked by their number. The exception is
// SQLite, which has one writer at a time.
type outboxTable struct {
	db         *sql.DB
	dialect    Dialect
	searchPath string
}

// transaction runs statements that share a connection and a deadline. It replaces sql.Tx, whose
// Commit takes no context and can hang forever.
type transaction struct {
	ctx     context.Context
	conn    *sql.Conn
	dialect Dialect
}

func (t *outboxTable) read(ctx context.Context, body func(*transaction) error) error {
	return t.transact(ctx, syntaxes[t.dialect].beginRead, body)
}

func (t *outboxTable) write(ctx context.Context, body func(*transaction) error) error {
	return t.transact(ctx, syntaxes[t.dialect].beginWrite, body)
}

func (t *outboxTable) transact(ctx context.Context, begin []string, body func(*transaction) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, transactionTimeout)
	defer cancel()
	conn, err := t.db.Conn(ctx)
	if err != nil {
		return err
	}
	tx := &transaction{ctx, conn, t.dialect}
	defer func() {
		if err != nil {
			tx.abort()
		}
		_ = conn.Close() // fails only if abort has closed it
	}()
	for _, statement := range begin {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	if t.searchPath != "" {
		if _, err := tx.exec("SELECT set_config('search_path', ?, true)", t.searchPath); err != nil {
			return err
		}
	}
	if err := body(tx); err != nil {
		return err
	}
	_, err = conn.ExecContext(ctx, "COMMIT")
	return err
}

// missingTablePattern matches each database's error for a missing table. The drivers share no error type.
var missingTablePattern = regexp.MustCompile(`taskraft_outbox['"] does(n't| not) exist|no such table: taskraft_outbox`)

// withAdvice adds the remedy to the error for a missing table.
func (t *outboxTable) withAdvice(err error) error {
	if !missingTablePattern.MatchString(err.Error()) {
		return err
	}
	return fmt.Errorf("%w: create it with the SQL from taskraft-outbox schema %s", err, t.dialect)
}

// abort rolls back. A connection to a server is closed for that, because it may be dead or lead to a
// former primary. SQLite's connection is kept, because a database in memory would be lost with it.
func (tx *transaction) abort() {
	if tx.dialect == SQLite {
		_, _ = tx.conn.ExecContext(context.WithoutCancel(tx.ctx), "ROLLBACK") // fails if nothing has begun
		return
	}
	_ = tx.conn.Raw(func(any) error { return driver.ErrBadConn }) // returns that error
}

// exec runs a statement, and returns the number of rows that it has changed.
func (tx *transaction) exec(statement string, args ...any) (int64, error) {
	result, err := tx.conn.ExecContext(tx.ctx, tx.dialect.translate(statement), args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// query runs a statement without parameters. It scans each row into columns, and then calls found.
func (tx *transaction) query(statement string, columns []any, onRow func()) error {
	rows, err := tx.conn.QueryContext(tx.ctx, tx.dialect.translate(statement))
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(columns...); err != nil {
			return err
		}
		onRow()
	}
	return rows.Err()
}
