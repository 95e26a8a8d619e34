package datadir

import (
	"errors"
	"fmt"
)

// ErrDamaged is wrapped by the errors for a log that is corrupt or missing. The master must not
// vote again, because it may have acknowledged entries that it no longer has. These errors give no
// advice, because the right action depends on the other masters.
var ErrDamaged = errors.New("damaged")

// MarkDamaged wraps err so that it matches ErrDamaged, without changing its text.
func MarkDamaged(err error) error { return damagedError{err} }

type damagedError struct{ error }

func (e damagedError) Unwrap() []error { return []error{e.error, ErrDamaged} }

// Kind groups errors by what the operator must do.
type Kind uint8

// The kinds of errors.
const (
	// Disk means that the directory, its disk or its files are unusable or corrupt. The exit code
	// is 10.
	Disk Kind = iota + 1
	// Identity means that the files are intact, but belong to another node, cluster or version. The
	// exit code is 13.
	Identity
)

// Error explains why a data directory, or a file in it, cannot be used.
type Error struct {
	Kind Kind
	Path string // the directory or file concerned
	Err  error  // the problem and what to do about it
}

func (e *Error) Error() string { return e.Path + ": " + e.Err.Error() }

// Unwrap returns the underlying error, without the path.
func (e *Error) Unwrap() error { return e.Err }

func diskError(path, format string, args ...any) *Error {
	return &Error{Kind: Disk, Path: path, Err: fmt.Errorf(format, args...)}
}

func identityError(path, format string, args ...any) *Error {
	return &Error{Kind: Identity, Path: path, Err: fmt.Errorf(format, args...)}
}
