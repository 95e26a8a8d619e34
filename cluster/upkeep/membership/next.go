//go:build !vnext

package membership

import (
	"context"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// addNextLevelFields and recordLeadership are stubs that do nothing in regular builds. The build
// tag vnext simulates the next release, which has one more feature level. In that build they write
// the data that the new level adds.
func (mgr *Coordinator) addNextLevelFields(*fsmpb.SetMember, peers.Info) {}

func (mgr *Coordinator) recordLeadership(context.Context) {}
