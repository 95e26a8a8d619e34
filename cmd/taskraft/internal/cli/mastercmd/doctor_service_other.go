//go:build !linux

package mastercmd

import (
	"context"

	"github.com/taskraft/taskraft/internal/explain/findings"
)

// findInService does nothing on a system without systemd.
func findInService(context.Context, *findings.List, *masterConfig, string) {}
