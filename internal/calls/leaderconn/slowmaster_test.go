package leaderconn

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
)

// A master that thousands of clients dial concurrently takes seconds for some handshakes. A client
// that timed out and redialled would have to wait just as long again.
func TestASlowHandshakeIsWaitedFor(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := leaderconntest.New(t, 1)
	c.Call = echo
	busy := c.Masters[0]
	c.Lead(busy)
	busy.Freeze()
	tracker := startTracker(t, c.Addrs()...)
	late := time.AfterFunc(dialTimeout+time.Second, busy.Thaw)
	defer late.Stop()
	wantServedBy(t, tracker, "n1")
	if n := busy.Connections(); n != 1 {
		t.Errorf("dialled %d times, want once", n)
	}
}

func TestProbeTimeoutGrowsWithSlowMaster(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := leaderconntest.New(t, 1)
	c.Call = echo
	c.Lead(c.Masters[0])
	tracker := startTracker(t, c.Addrs()...)
	wantServedBy(t, tracker, "n1")
	tracker.mu.Lock()
	m := tracker.rotation[0]
	tracker.mu.Unlock()
	c.Masters[0].Freeze()
	for _, want := range []time.Duration{2 * minProbeTimeout, 4 * minProbeTimeout} {
		m.probe(false)
		if m.probeTimeout != want {
			t.Errorf("after no answer the next one has %v, want %v", m.probeTimeout, want)
		}
	}
	c.Masters[0].Thaw()
	m.probe(false)
	if m.probeTimeout >= 4*minProbeTimeout {
		t.Errorf("after an answer at once the next one still has %v", m.probeTimeout)
	}
}
