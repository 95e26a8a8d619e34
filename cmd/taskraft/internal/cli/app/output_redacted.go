package app

import (
	"errors"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/explain/findings"
)

// DeniedReads is what a command leaves out because the caller's token does not allow to see it.
type DeniedReads struct {
	What []string
	Why  error // the masters' first refusal
}

// IgnoreDenied returns the error of a list, unless the list was refused for want of a right: then it counts as
// hidden, and the command goes on with the others.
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

// AddDeniedNote notes what was not looked at.
func AddDeniedNote(l *findings.List, d *DeniedReads) {
	if d.Why == nil {
		return
	}
	denial, _ := errors.AsType[*client.Error](d.Why)
	failure := exit.ExtractHint(exit.Conflict, errors.New(denial.Message), "")
	l.Add(findings.Note, "rights", "", failure.Try, "%s were not checked: %v", strings.Join(d.What, " and "), failure.Err)
}
