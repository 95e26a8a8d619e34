//go:build !vnext

package logcodec

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Level is the newest feature level that this binary understands. A version that adds commands or
// fields to the log raises Level by one. It must not write them while Machine.FeatureLevel is
// lower, because the cluster may still have older masters. The build tag vnext builds such a
// version for upgrade tests (docs/operate/upgrade.md).
const Level = feature.Newest

// hasUnknownVNextField checks the commands that the build tag vnext adds for unknown fields. This build
// has no such commands.
func hasUnknownVNextField(*fsmpb.Command) bool { return false }
