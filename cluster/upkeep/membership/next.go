//go:build !vnext

package membership

import (
	"context"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// addNextLevelFields and recordLeadership are where a version with the tag vnext writes what the level
// above fsm.Level of this one allows.
func (mgr *Manager) addNextLevelFields(*fsmpb.SetMember, peers.Info) {}

func (mgr *Manager) recordLeadership(context.Context) {}
