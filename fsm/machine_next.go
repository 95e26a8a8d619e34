//go:build !vnext

package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// applyVNextCommand applies the kinds of commands that exist only in builds with the tag vnext.
// This build has none, so it panics.
func (m *Machine) applyVNextCommand(c *fsmpb.Command) Result {
	panic(fmt.Sprintf("command of kind %T", c.Kind))
}
