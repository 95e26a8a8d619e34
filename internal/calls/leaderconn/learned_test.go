package leaderconn

import (
	"testing"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Behind a port-forward, the address that the leader advertises leads elsewhere (conformance case 23).
func TestProxyIsUsedIfAdvertisedAddressIsUnusable(t *testing.T) {
	for name, spoil := range map[string]func(*leaderconntest.Master){
		"closed":          (*leaderconntest.Master).Kill,
		"silent":          (*leaderconntest.Master).Freeze,
		"another cluster": func(*leaderconntest.Master) {},
	} {
		t.Run(name, func(t *testing.T) {
			ours, theirs := leaderconntest.New(t, 1), leaderconntest.New(t, 1)
			ours.Call = echo
			ours.Silent.Store(true)
			ours.Lead(ours.Masters[0])
			advertised := theirs.Masters[0]
			theirs.Restore("theirs", advertised)
			spoil(advertised)

			tracker := startTracker(t, ours.Addrs()...)
			tracker.Learn(&taskraftv1.LeaderInfo{Grpc: advertised.Addr, Term: 1, ClusterId: "ours", Masters: theirs.Addrs()}, ours.Addrs()[0])
			wantServedBy(t, tracker, "n1")
			eventually(t, "the address has been tried", func() bool {
				tracker.mu.Lock()
				defer tracker.mu.Unlock()
				return name == "silent" || tracker.masters[advertised.Addr].downReason != ""
			})
			for range 2 {
				wantServedBy(t, tracker, "n1")
				if _, err := callGetTask(t.Context(), tracker.DoAny); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func TestARestoreAtLearnedAddressesIsFollowedWithTheKey(t *testing.T) {
	c, all := startWithToken(t, 2)
	c.Call = echo
	c.Lead(c.Masters[1])
	tracker, err := New(Config{Masters: c.Addrs()[:1], Credentials: all.cfg.Credentials})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tracker.Close)
	wantServedBy(t, tracker, "n2")
	eventually(t, "the learned member has reported its cluster", func() bool {
		tracker.mu.Lock()
		defer tracker.mu.Unlock()
		return tracker.masters[c.Masters[1].Addr].wasClusterMember
	})
	for _, m := range c.Masters {
		m.Kill()
	}
	eventually(t, "the cluster is lost", func() bool { return tracker.Unreachable() != nil })
	c.Restore("restored", c.Masters[1])
	c.Masters[1].Start()
	wantServedBy(t, tracker, "n2")
}
