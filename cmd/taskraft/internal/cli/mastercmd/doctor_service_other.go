//go:build !linux

package mastercmd

import (
	"context"

	"github.com/taskraft/taskraft/internal/explain/healthcheck"
)

// diagnoseService does nothing on a system without systemd.
func diagnoseService(context.Context, *healthcheck.List, *masterConfig, string) {}
