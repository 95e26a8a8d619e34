package peers_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/peers/peerstest"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// identity returns the identity of a member of the cluster n1, n2, n3.
func identity(name string) datadir.State {
	own := datadir.State{Name: name, Incarnation: "a", ClusterID: "cluster"}
	for _, name := range []string{"n1", "n2", "n3"} {
		own.Peers = append(own.Peers, datadir.Peer{Name: name, Incarnation: "a", Raft: name + ":1"})
	}
	return own
}

func startMember(t *testing.T, network *peerstest.Network, own datadir.State, addr string) *peerstest.Member {
	t.Helper()
	m := network.NewMember(t, own, addr)
	must(t, m.Port.Listen())
	return m
}

// withMembers runs a test in virtual time, with all members at their configured addresses.
func withMembers(t *testing.T, test func(t *testing.T, n1, n2, n3 *peerstest.Member)) {
	synctest.Test(t, func(t *testing.T) {
		network := new(peerstest.Network)
		member := func(name string) *peerstest.Member { return startMember(t, network, identity(name), name+":1") }
		test(t, member("n1"), member("n2"), member("n3"))
	})
}

func TestPongsExpire(t *testing.T) {
	withMembers(t, func(t *testing.T, n1, _, n3 *peerstest.Member) {
		go n1.Run(t.Context())
		synctest.Wait()
		n3.Port.Isolate()
		time.Sleep(peers.PongTTL - 1)
		if !n1.AllRunning() {
			t.Errorf("%v are silent before their pongs have expired", n1.Unresponsive())
		}
		time.Sleep(time.Nanosecond)
		if got := n1.Unresponsive(); n1.AllRunning() || !slices.Equal(got, []string{"n3"}) {
			t.Errorf("silent: %v, all running: %t; want only n3 to be down", got, n1.AllRunning())
		}
	})
}

func TestRemovalNeedsTwoPongsOfTheLeader(t *testing.T) {
	known := peers.Pong{Term: 2, Serves: 2}
	unknown := peers.Pong{Term: 2, Serves: 2, Stranger: true}
	follower := peers.Pong{Term: 2, Stranger: true}
	deposed := peers.Pong{Term: 3, Serves: 2, Stranger: true}
	for name, tt := range map[string]struct {
		pongs []peers.Pong
		want  bool
	}{
		"twice":            {[]peers.Pong{unknown, unknown}, true},
		"known in between": {[]peers.Pong{unknown, known, unknown}, false},
		"a follower":       {[]peers.Pong{follower, follower}, false},
		"a deposed leader": {[]peers.Pong{deposed, deposed}, false},
	} {
		withMembers(t, func(t *testing.T, n1, n2, _ *peerstest.Member) {
			removed := false
			n1.Removed = func() { removed = true }
			for _, pong := range tt.pongs {
				n2.Answer(pong)
				n1.PingAll(t.Context(), peers.PingTimeout)
			}
			if removed != tt.want {
				t.Errorf("%s: removed is %t", name, removed)
			}
		})
	}
}

func TestPingReportsOnlyChanges(t *testing.T) {
	withMembers(t, func(t *testing.T, n1, n2, _ *peerstest.Member) {
		var calls []string
		n1.OnChange = func() { calls = append(calls, "heard") }
		n1.OnUpgrade = func() { calls = append(calls, "upgraded") }
		older, newer := peers.Info{Level: 1}, peers.Info{Level: 2}
		for _, step := range []struct {
			pong peers.Pong
			want string
		}{
			{peers.Pong{Info: older}, "heard"},
			{peers.Pong{Info: older, Applied: 9}, ""},
			{peers.Pong{Info: older, Serves: 3}, "heard"},
			{peers.Pong{Info: older, Serves: 2}, ""},
			{peers.Pong{Info: newer}, "upgraded heard"},
			{peers.Pong{Info: older}, "heard"},
		} {
			calls = nil
			n2.Answer(step.pong)
			must(t, n1.Ping(t.Context(), n1.Others()[0]))
			if got := strings.Join(calls, " "); got != step.want {
				t.Errorf("after %+v: got %q, want %q", step.pong, got, step.want)
			}
		}
		if applied, term := n1.AppliedIndexes()["n2/a"], n1.LastServingTerm(n2.Self); applied != 9 || term != 3 {
			t.Errorf("it remembers entry %d and term %d, want the highest: 9 and 3", applied, term)
		}
	})
}

func TestTermIsConfirmedOnlyIfEqual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := new(peerstest.Network)
		n1 := startMember(t, network, identity("n1"), "n1:1")
		n2 := network.NewMember(t, identity("n2"), "n2:1")
		transport.Handle(n2.Port, transport.Members, peers.MethodTerm, func(context.Context, transport.Caller, peers.TermQuery) (peers.TermResponse, error) {
			return peers.TermResponse{Term: 2, Follows: true}, nil
		})
		must(t, n2.Port.Listen())
		for term, want := range map[uint64]bool{1: false, 2: true, 3: false} {
			if err := n1.ConfirmTerm(t.Context(), n1.Others()[0], term); (err == nil) != want {
				t.Errorf("term %d: %v", term, err)
			}
		}
		if n1.ConfirmsLeadership(t.Context(), n1.Others()[0], 2) {
			t.Error("a follower was taken for the leader")
		}
	})
}
