package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
)

// Execer executes a statement in the caller's transaction. *sql.Tx implements it.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Submit adds t to the outbox, so that it becomes a task if tx commits. Errors that only a master
// can detect are found later, when a relay sends the task, and are stored in the column refused.
func (d Dialect) Submit(ctx context.Context, tx Execer, t client.Task) error {
	if t.UniqueKey != "" && t.SubmittedBy == 0 {
		_, t.SubmittedBy = handlerinfo.OwnTask(ctx)
	}
	query, args, err := d.Insert(t)
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, query, args...); err != nil {
		return fmt.Errorf("outbox: insert task: %w", err)
	}
	return nil
}

// Insert returns the statement that Submit executes. Use it with libraries whose transactions do
// not implement [Execer], such as pgx: tx.Exec(ctx, query, args...).
func (d Dialect) Insert(t client.Task) (query string, args []any, err error) {
	if err := d.validate(); err != nil {
		return "", nil, err
	}
	if err := checkSelfContained(t); err != nil {
		return "", nil, fmt.Errorf("outbox: %w", err)
	}
	if err := t.Validate(); err != nil {
		return "", nil, fmt.Errorf("outbox: %w", err)
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(t.Spec())
	if err != nil {
		return "", nil, fmt.Errorf("outbox: write task as JSON: %w", err)
	}
	return d.translate("INSERT INTO taskraft_outbox (task) VALUES (?)"), []any{escapeNonASCII(text)}, nil
}

// checkSelfContained returns an error if t has an option that a row of the outbox cannot support:
// a reference to an upload, or a dependency on other tasks of the same submit.
func checkSelfContained(t client.Task) error {
	switch {
	case t.PayloadBlob != "" || len(t.Attachments) > 0:
		return errors.New("payload_blob, attachments: an upload can expire before its row is sent; use payload")
	case len(t.AfterItems) > 0:
		return errors.New("after_items: a row cannot depend on other rows; use on_success")
	}
	return nil
}
