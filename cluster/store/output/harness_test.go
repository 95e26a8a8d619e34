package output

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var (
	durableRule = Rule{Limit: 1 << 30, Durable: true}
	lossyRule   = Rule{Limit: 1 << 30}
)

// testCluster is a set of stores that call each other directly. Most tests run it in a synctest
// bubble.
type testCluster struct {
	t      *testing.T
	cfgs   []Config
	stores []atomic.Pointer[Store]
}

func newTestCluster(t *testing.T, n int, adjust func(i int, cfg *Config)) *testCluster {
	g := &testCluster{t: t, stores: make([]atomic.Pointer[Store], n)}
	for i := range n {
		cfg := DefaultConfig()
		cfg.Dir = t.TempDir()
		cfg.Owner = "cluster"
		cfg.Logger = slog.New(slog.DiscardHandler)
		cfg.Peers = func() []Peer { return g.peersOf(i) }
		if adjust != nil {
			adjust(i, &cfg)
		}
		g.cfgs = append(g.cfgs, cfg)
		g.start(i)
		t.Cleanup(func() { g.stop(i) })
	}
	return g
}

func (g *testCluster) peersOf(self int) (peers []Peer) {
	for i := range g.stores {
		if i == self {
			continue
		}
		peers = append(peers, Peer{ID: fmt.Sprint(i), Voter: true, Call: func(ctx context.Context, request []byte) ([]byte, error) {
			s := g.store(i)
			if s == nil || g.store(self) == nil {
				return nil, errors.New("unreachable")
			}
			reply, err := s.Serve(ctx, request)
			if max(len(request), len(reply)) > 1<<20 {
				g.t.Errorf("a request of %d bytes and a reply of %d", len(request), len(reply))
			}
			return reply, err
		}})
	}
	return peers
}

func (g *testCluster) store(i int) *Store { return g.stores[i].Load() }

func (g *testCluster) start(i int) {
	s := Open(g.cfgs[i])
	<-s.loaded
	g.stores[i].Store(s)
}

// stop disconnects a store before closing it, so that its last output is only on its own disk.
func (g *testCluster) stop(i int) {
	if s := g.stores[i].Swap(nil); s != nil {
		s.Close()
	}
}

// write stores output of a task, using the task's ID as the fence.
func (g *testCluster) write(i int, rule Rule, task uint64, offset int, data []byte, end bool) error {
	var chunks []Chunk
	c := Chunk{Task: task, Fence: task, Attempt: 1, Offset: uint64(offset), Stream: 1}
	for c.Data = range slices.Chunk(data, 50_000) {
		chunks = append(chunks, c)
		c.Offset = c.end()
	}
	chunks[len(chunks)-1].End = end
	r, err := g.store(i).Add(chunks, map[uint64]Rule{task: rule})
	if err != nil {
		return err
	}
	return r.Wait(g.t.Context())
}

// readAndVerify reads a task's output, compares each chunk with the written bytes, and returns how
// many bytes it read.
func (g *testCluster) readAndVerify(r *Reader, task uint64, written []byte) (read int, _ Attempt) {
	g.t.Helper()
	v, err := r.View(g.t.Context(), task, Position{}, nil)
	must(g.t, err)
	reached := uint64(0)
	for at, more := (Position{}), true; more; {
		var chunks []Chunk
		chunks, at, more, err = v.Read(g.t.Context(), at, 77_777)
		must(g.t, err)
		for _, c := range chunks {
			if c.Offset < reached || string(c.Data) != string(written[c.Offset:c.end()]) {
				g.t.Fatalf("task %d: wrong or repeated bytes at %d", task, c.Offset)
			}
			read, reached = read+len(c.Data), c.end()
		}
	}
	a := append(v.Attempts(), Attempt{})[0]
	if reached != a.Size || uint64(read)+a.Missing != a.Size {
		g.t.Fatalf("task %d: read %d bytes up to %d, but the view says %+v", task, read, reached, a)
	}
	return read, a
}

func (g *testCluster) wantComplete(r *Reader, task uint64, written []byte) {
	g.t.Helper()
	if n, a := g.readAndVerify(r, task, written); n != len(written) || !a.Ended {
		g.t.Fatalf("task %d: %d of %d bytes, %+v", task, n, len(written), a)
	}
}

// runBackgroundWork advances virtual time until all background work has run.
func runBackgroundWork() {
	time.Sleep(12 * time.Minute)
	synctest.Wait()
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
