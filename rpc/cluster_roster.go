package rpc

import (
	"context"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// rosterAddresses holds the addresses of all masters, as comma-separated lists.
type rosterAddresses struct{ grpc, http string }

// pollMemberAddresses polls the membership until ctx is done, so that WatchLeader and HTTPMembers report
// added, moved and removed masters. Otherwise a client that knows only the leader could not find
// the other masters after the leader fails.
func (s *Server) pollMemberAddresses(ctx context.Context) {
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

// HTTPMembers returns the HTTP addresses of all masters, separated by commas. It returns "" while
// this master is catching up or knows no leader, because an outdated list would make clients drop
// the current members.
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
	// A stale read without a minimum index cannot fail on a running node. On a stopped node the
	// list stays empty.
	_, _ = s.node.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		for member := range m.Members() {
			out = append(out, addressOf(member))
		}
	})
	return out
}
