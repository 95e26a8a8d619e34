//go:build !vnext

package logcodec

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Level is the newest feature level that this binary understands. A version that adds commands or
// fields to the log raises it by one, and writes none of them while Machine.FeatureLevel is lower:
// older masters may be in the cluster. The build tag vnext makes a binary of such a version, for
// tests of upgrades (docs/operate/upgrade.md).
const Level = feature.Newest

// unknownInNext checks the commands that only the build tag vnext adds.
func unknownInNext(*fsmpb.Command) bool { return false }
