//go:build !vnext

package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// applyVNextCommand applies the commands that only the build tag vnext adds.
func (m *Machine) applyVNextCommand(c *fsmpb.Command) Result {
	panic(fmt.Sprintf("command of kind %T", c.Kind))
}
