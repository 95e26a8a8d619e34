package peers_test

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/peers/peerstest"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func TestFindFollowsEachHint(t *testing.T) {
	for _, hint := range []string{"list", "call", "disk", "another member"} {
		synctest.Test(t, func(t *testing.T) {
			network := new(peerstest.Network)
			n1 := startMember(t, network, identity("n1"), "n1:1")
			n2 := startMember(t, network, identity("n2"), "n2:1")
			startMember(t, network, identity("n3"), "new:1")
			list := []peers.Peer{{Name: "n3", Raft: "new:1"}}
			var listed []peers.Peer
			switch hint {
			case "list":
				listed = list
			case "call":
				n1.RecordCaller(transport.Caller{ID: "n3/a", Addr: "new:1"})
			case "disk":
				n1.Adopt(identity("n1"), datadir.Members{Addresses: map[string]string{"n3/a": "new:1"}})
			case "another member":
				n2.Find(t.Context(), list, peers.PingTimeout)
				n2.Answer(peers.Pong{Moved: n2.Moved()})
			}
			n1.PingAll(t.Context(), peers.PingTimeout)
			n1.Find(t.Context(), listed, peers.PingTimeout)
			if got := n1.Moved(); !maps.Equal(got, map[raft.ServerID]string{"n3/a": "new:1"}) {
				t.Errorf("%s: moved: %v, want n3 at new:1", hint, got)
			}
			must(t, n1.Ping(t.Context(), n1.Others()[1]))
		})
	}
}

func TestFindRejectsAnotherMaster(t *testing.T) {
	for _, other := range []datadir.State{
		{Name: "n3", Incarnation: "a", ClusterID: "another"},
		{Name: "n3", Incarnation: "b", ClusterID: "cluster"},
		{Name: "n4", Incarnation: "a", ClusterID: "cluster"},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := new(peerstest.Network)
			n1 := startMember(t, network, identity("n1"), "n1:1")
			startMember(t, network, other, "new:1")
			n1.Find(t.Context(), []peers.Peer{{Name: "n3", Raft: "new:1"}}, peers.PingTimeout)
			if got := n1.Moved(); len(got) > 0 {
				t.Errorf("%+v was taken for %v", other, got)
			}
		})
	}
}

func TestTrackAddressesSavesMembers(t *testing.T) {
	withMembers(t, func(t *testing.T, n1, _, n3 *peerstest.Member) {
		dir, err := datadir.Open(t.TempDir(), datadir.Options{Name: "n1", Create: true})
		must(t, err)
		defer dir.Close()
		n1.Adopt(identity("n1"), datadir.Members{Addresses: map[string]string{"n2/a": "last:2", "n3/a": "last:3"}, Unheard: []string{"n2/a", "n3/a"}})
		n3.Port.Isolate()
		n1.PingAll(t.Context(), peers.PingTimeout)
		go n1.TrackAddresses(t.Context(), nil, dir)
		time.Sleep(peers.PongTTL)
		want := datadir.Members{Addresses: map[string]string{"n2/a": "n2:1", "n3/a": "last:3"}, Unheard: []string{"n3/a"}}
		if diff := cmp.Diff(want, dir.Members()); diff != "" {
			t.Errorf("members (-want +got):\n%s", diff)
		}
	})
}
