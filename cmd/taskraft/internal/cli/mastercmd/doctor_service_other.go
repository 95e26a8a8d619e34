//go:build !linux

package mastercmd

import (
	"context"

	"github.com/taskraft/taskraft/internal/explain/findings"
)

// diagnoseService does nothing on a system without systemd.
func diagnoseService(context.Context, *findings.List, *masterConfig, string) {}
