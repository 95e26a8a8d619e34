//go:build vnext

package logcodec

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Level is that of the imagined next version. It has one more command, Led, and one
// more field, SetMember.version: devtools/vnext generates their messages.
const Level = feature.Newest + 1

func unknownInNext(c *fsmpb.Command) bool {
	k, ok := c.Kind.(*fsmpb.Command_Led)
	return ok && HasUnknownFields(k.Led)
}
