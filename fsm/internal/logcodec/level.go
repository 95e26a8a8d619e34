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

// hasUnknownVNextField always returns false in this build. With the build tag vnext, which adds
// commands for upgrade tests, it reports whether such a command has an unknown field.
func hasUnknownVNextField(*fsmpb.Command) bool { return false }
