//go:build !vnext

package membership

import (
	"context"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// addNextLevelFields and recordLeadership do nothing in regular builds. A build with the tag vnext,
// which simulates the next version, uses them to write the data of one more feature level.
func (mgr *Coordinator) addNextLevelFields(*fsmpb.SetMember, peers.Info) {}

func (mgr *Coordinator) recordLeadership(context.Context) {}
