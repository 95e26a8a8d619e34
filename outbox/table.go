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

// transactionTimeout limits a transaction, from connecting until its commit. After a failover, the
// connections to the old server may stay open without ever responding.
const transactionTimeout = 10 * time.Second

// errRollback rolls a transaction back although no statement has failed.
var errRollback = errors.New("rolled back")

// outboxTable gives one relay access to the table taskraft_outbox. None of its statements waits for
// a transaction of the application, because rows are found without locks and then locked by their
// sequence numbers. The exception is SQLite, which allows only one writer at a time.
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
		_ = conn.Close() // fails only if abort has already closed the connection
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

// explainMissingTable adds the remedy to the error for a missing table.
func (t *outboxTable) explainMissingTable(err error) error {
	if !missingTablePattern.MatchString(err.Error()) {
		return err
	}
	return fmt.Errorf("%w: create it with the SQL from taskraft-outbox schema %s", err, t.dialect)
}

// abort rolls the transaction back. For a database server it does so by discarding the connection,
// which may be dead or lead to a former primary. It keeps a connection to SQLite, because an
// in-memory database would be lost with it.
func (tx *transaction) abort() {
	if tx.dialect == SQLite {
		_, _ = tx.conn.ExecContext(context.WithoutCancel(tx.ctx), "ROLLBACK") // fails if no transaction has started
		return
	}
	// returns ErrBadConn, which makes the pool discard the connection
	_ = tx.conn.Raw(func(any) error { return driver.ErrBadConn })
}

// exec runs a statement, and returns the number of rows that it has changed.
func (tx *transaction) exec(statement string, args ...any) (int64, error) {
	result, err := tx.conn.ExecContext(tx.ctx, tx.dialect.translate(statement), args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// query runs a statement without parameters. It scans each row into columns, and then calls onRow.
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
