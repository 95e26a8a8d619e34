//go:build vnext

package logcodec

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Level is the feature level of a simulated next version, for upgrade tests. It adds the command Led and the field
// SetMember.version, whose messages devtools/vnext generates.
const Level = feature.Newest + 1

func hasUnknownVNextField(c *fsmpb.Command) bool {
	k, ok := c.Kind.(*fsmpb.Command_Led)
	return ok && HasUnknownFields(k.Led)
}
