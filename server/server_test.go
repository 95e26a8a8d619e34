package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc"
)

const anyPort = "127.0.0.1:0"

func listen(t *testing.T, addrs Addrs) *Listeners {
	t.Helper()
	l, err := Listen(t.Context(), addrs)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func testConfig(t *testing.T, raft string) Config {
	node, api := cluster.DefaultConfig(), rpc.DefaultConfig()
	node.Name = "n1"
	node.DataDir = t.TempDir()
	node.Bind = raft
	node.GRPC = "127.0.0.1:1"
	node.Peers = []cluster.Peer{{Name: "n1", Raft: raft}}
	node.Logger = slog.New(slog.DiscardHandler)
	api.Logger = node.Logger
	return Config{Node: node, API: api, HandOver: time.Minute, LastCalls: time.Minute}
}

func freeAddress(t *testing.T) string {
	t.Helper()
	addr, err := localcluster.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func TestBindErrorNamesPortAndReleasesOthers(t *testing.T) {
	holder := listen(t, Addrs{GRPC: anyPort})
	defer holder.Close()
	taken, grpc := holder.Addrs().GRPC, freeAddress(t)
	check := func(err error, port string) {
		t.Helper()
		if e, ok := errors.AsType[*BindError](err); !ok || e.Port != port || e.Addr != taken || !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("got %v, want a BindError for the %s port", err, port)
		}
		listen(t, Addrs{GRPC: grpc}).Close()
	}
	_, err := Listen(t.Context(), Addrs{GRPC: grpc, HTTP: taken})
	check(err, "http")
	_, err = Start(t.Context(), testConfig(t, taken), listen(t, Addrs{GRPC: grpc}))
	check(err, "raft")
}

// fakeFrontend records how it is stopped.
type fakeFrontend struct {
	name   string
	calls  *[]string
	result chan error
}

func (f fakeFrontend) Serve(l net.Listener) error { return errors.Join(<-f.result, l.Close()) }
func (f fakeFrontend) Stop(context.Context)       { f.record("stop") }
func (f fakeFrontend) Close()                     { f.record("close") }

func (f fakeFrontend) record(call string) {
	*f.calls = append(*f.calls, call+" "+f.name)
	close(f.result)
}

func TestShutdown(t *testing.T) {
	broken := errors.New("broken")
	for _, tt := range []struct {
		name      string
		lastCalls time.Duration
		failure   error
		want      []string
	}{
		{"graceful", time.Minute, nil, []string{"stopping", "stop fwp", "stop http"}},
		{"no time for calls", 0, nil, []string{"stopping", "close fwp", "close http"}},
		{"a frontend fails", time.Minute, broken, []string{"stopping", "stop fwp", "stop http"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var calls []string
			http := fakeFrontend{"http", &calls, make(chan error)}
			fwp := fakeFrontend{"fwp", &calls, make(chan error)}
			l := listen(t, Addrs{GRPC: anyPort, HTTP: anyPort, FWP: anyPort})
			cfg := testConfig(t, freeAddress(t))
			cfg.LastCalls = tt.lastCalls
			cfg.Stopping = func() { calls = append(calls, "stopping") }
			cfg.Frontends = func(*Config, *cluster.Node, *rpc.Server) Frontends { return Frontends{HTTP: http, FWP: fwp} }
			s, err := Start(t.Context(), cfg, l)
			if err != nil {
				t.Fatal(err)
			}
			if tt.failure != nil {
				http.result <- tt.failure
			} else {
				s.Shutdown()
			}
			if err := s.Err(); !errors.Is(err, tt.failure) {
				t.Errorf("stopped with %v, want %v", err, tt.failure)
			}
			if !slices.Equal(calls, tt.want) {
				t.Errorf("calls %q, want %q", calls, tt.want)
			}
			listen(t, l.Addrs()).Close()
		})
	}
}
