package handlerinfo

import (
	"context"
	"fmt"
	"io"
)

// SealerKey is the context key of the worker.Sealer in the handler of an encrypted task.
type SealerKey struct{}

// Redact hides the text of an error from encoding or decoding a value, if ctx belongs to the
// handler of an encrypted task. Such a text may quote the value, and errors are not encrypted.
func Redact(ctx context.Context, err error) error {
	if err == nil || ctx.Value(SealerKey{}) == nil {
		return err
	}
	return Redacted(err)
}

// Redacted returns an error that wraps err, but shows only its type.
func Redacted(err error) error { return redactedError{err} }

type redactedError struct{ cause error }

func (e redactedError) Error() string {
	return fmt.Sprintf("%T (the details are hidden, because the data is encrypted)", e.cause)
}

func (e redactedError) Unwrap() error { return e.cause }

// Format keeps a search for an error with a stack trace from finding the cause, and printing it.
func (e redactedError) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, e.Error()) }
