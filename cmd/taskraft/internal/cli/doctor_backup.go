package cli

import (
	"context"

	"github.com/taskraft/taskraft/internal/findings"
)

// findInStore tries what a leader does with the backup store.
func (a *app) findInStore(ctx context.Context, f *findings.List, location string) {
	r, err := a.openStore(location)
	if err == nil {
		err = r.Probe(ctx)
	}
	if err != nil {
		f.Add(findings.Problem, "backup", location, "check the backup settings, and run this as the user that the master runs as", "cannot be used as a backup store: %v", err)
	}
}
