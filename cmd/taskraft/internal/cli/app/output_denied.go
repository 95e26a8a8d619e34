package app

import (
	"errors"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
)

// DeniedReads records the subjects that a command omits from its output because the caller's token
// may not read them.
type DeniedReads struct {
	What []string
	Why  error // the first "permission denied" error
}

// IgnoreDenied returns err, unless it is "permission denied". In that case it records subject and
// returns nil, so that the command continues with its other reads.
func (d *DeniedReads) IgnoreDenied(subject string, err error) error {
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != codes.PermissionDenied {
		return err
	}
	d.What = append(d.What, subject)
	if d.Why == nil {
		d.Why = err
	}
	return nil
}

// AddDeniedNote adds a note to l that lists the subjects that could not be checked, if there are
// any.
func AddDeniedNote(l *healthcheck.List, d *DeniedReads) {
	if d.Why == nil {
		return
	}
	denial, _ := errors.AsType[*client.Error](d.Why)
	failure := exit.ExtractHint(exit.Conflict, errors.New(denial.Message), "")
	l.Add(healthcheck.Note, "rights", "", failure.Try, "%s were not checked: %v", strings.Join(d.What, " and "), failure.Err)
}
