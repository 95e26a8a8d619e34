package rpc

import (
	"context"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// rosterAddresses has the addresses of all masters, separated by commas.
type rosterAddresses struct{ grpc, http string }

// watchRoster has WatchLeader and HTTPMembers report added, moved and removed masters. A client that knows
// only the leader would otherwise not find them once that has failed.
func (s *Server) watchRoster(ctx context.Context) {
	for tick := time.Tick(250 * time.Millisecond); ; {
		select {
		case <-tick:
			roster := rosterAddresses{grpc: strings.Join(s.grpcAddresses(), ",")}
			if s.node.CaughtUp() {
				roster.http = strings.Join(s.memberAddresses((*fsmpb.SetMember).GetHttp), ",")
			}
			s.roster.Set(roster)
		case <-ctx.Done():
			return
		}
	}
}

// HTTPMembers returns the HTTP addresses of all masters, separated by commas. It returns "" while this master
// catches up or knows no leader, because an outdated list would make clients forget the present members.
func (s *Server) HTTPMembers() string {
	if lead, _ := s.node.Leader(); lead.Name == "" {
		return ""
	}
	roster, _ := s.roster.Get()
	return roster.http
}

// grpcAddresses returns every master's gRPC address.
func (s *Server) grpcAddresses() []string { return s.memberAddresses((*fsmpb.SetMember).GetGrpc) }

func (s *Server) memberAddresses(addressOf func(*fsmpb.SetMember) string) []string {
	var out []string
	// A stale read without a minimum index cannot fail on a running node; on a
	// stopped one the list stays empty.
	_, _ = s.node.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		for member := range m.Members() {
			out = append(out, addressOf(member))
		}
	})
	return out
}
