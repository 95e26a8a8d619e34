package peers_test

import (
	"context"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/peers/peerstest"
	"github.com/taskraft/taskraft/cluster/leader"
)

// setClock makes a member respond to pings after roundTrip, with a clock that is fast by ahead.
func setClock(t *testing.T, m *peerstest.Member, ahead, roundTrip time.Duration) {
	m.AnswerWith(func(context.Context) peers.Pong {
		wall := time.Now().Add(roundTrip/2 + ahead)
		await.Sleep(t.Context(), roundTrip)
		return peers.Pong{Wall: wall.UnixNano()}
	})
}

func wantClocks(t *testing.T, got leader.Clocks, voters int, others ...time.Duration) {
	t.Helper()
	if diff := cmp.Diff(leader.Clocks{Voters: voters, Others: others}, got); diff != "" {
		t.Errorf("clocks (-want +got):\n%s", diff)
	}
}

func TestClocksRevealAJumpSinceTheLastPing(t *testing.T) {
	withMembers(t, func(t *testing.T, n1, n2, n3 *peerstest.Member) {
		setClock(t, n2, 0, 20*time.Millisecond)
		setClock(t, n3, time.Minute, 200*time.Millisecond)
		n1.EnsureClocks(t.Context())
		await.Sleep(t.Context(), time.Second)
		wantClocks(t, n1.Clocks(), 3, 0, time.Minute)
		n1.WallClock = func() time.Time { return time.Now().Add(time.Hour) }
		wantClocks(t, n1.Clocks(), 3, -time.Hour, time.Minute-time.Hour)
	})
}

func TestReadClocksIgnoresEarlierPongs(t *testing.T) {
	withMembers(t, func(t *testing.T, n1, n2, n3 *peerstest.Member) {
		n1.PingAll(t.Context(), peers.PingTimeout)
		setClock(t, n2, time.Hour, 0)
		n3.Port.Isolate()
		wantClocks(t, n1.ReadClocks(t.Context()), 3, time.Hour)
	})
}

func TestReadClocksWaitsForAMajorityOfVoters(t *testing.T) {
	withMembers(t, func(t *testing.T, n1, n2, n3 *peerstest.Member) {
		setClock(t, n2, time.Minute, 0)
		setClock(t, n3, time.Hour, peers.OptionalTimeout/2)
		wantClocks(t, n1.ReadClocks(t.Context()), 3, time.Minute, time.Hour)

		setClock(t, n3, time.Hour, 2*peers.OptionalTimeout)
		wantClocks(t, n1.ReadClocks(t.Context()), 3, time.Minute)

		members := peers.InitialConfiguration(identity("n1")).Servers
		members[1].Suffrage = raft.Nonvoter
		n1.SetInitialMembers(members)
		wantClocks(t, n1.ReadClocks(t.Context()), 2, time.Hour)

		setClock(t, n3, time.Hour, 2*peers.PongTTL)
		wantClocks(t, n1.ReadClocks(t.Context()), 2)
	})
}
