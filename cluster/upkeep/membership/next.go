//go:build !vnext

package membership

import (
	"context"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// describe and noteLed are where a version with the tag vnext writes what the level
// above fsm.Level of this one allows.
func (k *Manager) describe(*fsmpb.SetMember, peers.Info) {}

func (k *Manager) noteLed(context.Context) {}
