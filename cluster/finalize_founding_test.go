package cluster

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// slowPings delays the pings on a connection, as a busy master would.
type slowPings struct{ net.Conn }

func (c slowPings) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(methodPing)) {
		<-time.After(2 * targetTimeout)
	}
	return c.Conn.Write(p)
}

func TestSlowMembersFormAtTheNewestLevel(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, func(_ int, cfg *Config) {
		cfg.hooks.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return slowPings{conn}, nil
		}
	})
	c.startAll()
	if got := c.nodes[c.leader()].FeatureLevel(); got != fsm.Level {
		t.Errorf("the cluster has formed at level %d, want %d", got, fsm.Level)
	}
}
