package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// processCluster runs each master in a child process, so that a test can kill it.
type processCluster struct {
	t        *testing.T
	peerList []peers.Peer
	dir      string
	procs    []*masterProcess
}

type masterProcess struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Scanner
}

// childConfig is passed to a child process as JSON, in the environment variable childEnv.
type childConfig struct {
	Name, Dir string
	Peers     []peers.Peer
}

const childEnv = "TASKRAFT_TEST_MASTER"

// childStatus is a child process's response to a request.
type childStatus struct {
	Leader leader.Leader
	Status Status
	Index  uint64
	Digest string
	Since  int64 // when the master last became the leader, in Unix nanoseconds
}

func (s childStatus) leaderSince() time.Time { return time.Unix(0, s.Since) }

func startProcessCluster(t *testing.T, n int) *processCluster {
	t.Helper()
	c := &processCluster{t: t, dir: t.TempDir(), procs: make([]*masterProcess, n)}
	for i := range n {
		c.peerList = append(c.peerList, peers.Peer{Name: fmt.Sprintf("n%d", i+1), Raft: freeAddr(t)})
	}
	for i := range n {
		c.start(i)
	}
	t.Cleanup(func() {
		for i, p := range c.procs {
			if p != nil {
				c.kill(i)
			}
		}
	})
	return c
}

func (c *processCluster) start(i int) {
	c.t.Helper()
	cfg, err := json.Marshal(childConfig{Name: c.peerList[i].Name, Dir: c.dir + "/" + c.peerList[i].Name, Peers: c.peerList})
	if err != nil {
		c.t.Fatal(err)
	}
	p := &masterProcess{cmd: exec.Command(os.Args[0], "-test.run=^TestChildMaster$", "-test.timeout=10m")}
	p.cmd.Env = append(os.Environ(), childEnv+"="+string(cfg))
	p.cmd.Stderr = c.t.Output()
	in, err := p.cmd.StdinPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	p.in, p.out = in, bufio.NewScanner(out)
	if err := p.cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.procs[i] = p
}

// kill sends SIGKILL to master i, and waits for its process to exit.
func (c *processCluster) kill(i int) {
	p := c.procs[i]
	c.procs[i] = nil
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// request sends a one-line command to master i, and returns its JSON response.
func (c *processCluster) request(i int, line string) childStatus {
	c.t.Helper()
	var s childStatus
	p := c.procs[i]
	if _, err := io.WriteString(p.in, line+"\n"); err != nil {
		c.t.Fatalf("%s: %v", c.peerList[i].Name, err)
	}
	for p.out.Scan() {
		if strings.HasPrefix(p.out.Text(), "{") {
			if err := json.Unmarshal(p.out.Bytes(), &s); err != nil {
				c.t.Fatal(err)
			}
			return s
		}
	}
	c.t.Fatalf("%s ended", c.peerList[i].Name)
	return s
}

func (c *processCluster) status(i int) childStatus { return c.request(i, "status") }

func (c *processCluster) leader() int {
	c.t.Helper()
	at := -1
	eventually(c.t, "a child serves", func() bool {
		for i, p := range c.procs {
			if p != nil && c.status(i).Leader.Self {
				at = i
			}
		}
		return at >= 0
	})
	return at
}

// startLoad makes every master propose as fast as it can. It returns once entries are being
// applied.
func (c *processCluster) startLoad() {
	c.t.Helper()
	for i := range c.procs {
		c.request(i, "load")
	}
	from := c.status(c.leader()).Index
	eventually(c.t, "load", func() bool { return c.status(c.leader()).Index > from+500 })
}

// deathFailovers returns how many elections the running masters have started after observing the
// leader's death.
func (c *processCluster) deathFailovers() (sum uint64) {
	for i, p := range c.procs {
		if p != nil {
			sum += c.status(i).Status.Counters["observed_death_failovers"]
		}
	}
	return sum
}

// checkDigestsEqual stops the load, and checks that all masters have the same state (C1).
func (c *processCluster) checkDigestsEqual() {
	c.t.Helper()
	for i := range c.procs {
		c.request(i, "calm")
	}
	eventually(c.t, "equal digests", func() bool {
		var first childStatus
		for i := range c.procs {
			s := c.request(i, "digest")
			if i == 0 {
				first = s
			} else if s.Index != first.Index {
				return false
			} else if s.Digest != first.Digest {
				c.t.Fatal(invariant.Violation("C1", "digests differ at index %d", s.Index))
			}
		}
		return true
	})
}

// TestChildMaster is the main function of a master's child process. See startProcessCluster.
func TestChildMaster(t *testing.T) {
	text, ok := os.LookupEnv(childEnv)
	if !ok {
		t.Skip("runs as a child process only")
	}
	var cc childConfig
	if err := json.Unmarshal([]byte(text), &cc); err != nil {
		t.Fatal(err)
	}
	cfg := DefaultConfig()
	cfg.Name = cc.Name
	cfg.DataDir = cc.Dir
	cfg.Peers = cc.Peers
	cfg.Heartbeat = longHeartbeat
	cfg.Bind = cfg.self().Raft
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo}))
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var since atomic.Int64
	go func() {
		for {
			l, changed := n.Leader()
			if l.Self {
				since.Store(time.Now().UnixNano())
			}
			<-changed
		}
	}()
	serveChild(t, n, &since)
}

// serveChild executes the commands that arrive on stdin, and writes a childStatus to stdout for
// each.
func serveChild(t *testing.T, n *Node, since *atomic.Int64) {
	ctx, stopLoad := context.WithCancel(t.Context())
	defer stopLoad()
	var load sync.WaitGroup
	out := json.NewEncoder(os.Stdout)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		var s childStatus
		switch in.Text() {
		case "load":
			for i := range 8 {
				load.Go(func() { proposeLoop(ctx, n, i) })
			}
		case "calm":
			stopLoad()
			load.Wait()
		case "digest":
			index, sum, err := n.Digest(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			s.Index, s.Digest = index, fmt.Sprintf("%x", sum)
		}
		s.Leader, _ = n.Leader()
		s.Status, s.Since = n.Status(), since.Load()
		if s.Digest == "" {
			s.Index = s.Status.Applied
		}
		if err := out.Encode(s); err != nil {
			t.Fatal(err)
		}
	}
}

// proposeLoop submits tasks until ctx is done. While the node is not the leader, it waits for the
// leader to change.
func proposeLoop(ctx context.Context, n *Node, seed int) {
	for i := 0; ctx.Err() == nil; i++ {
		_, changed := n.Leader()
		call, cancel := context.WithTimeout(ctx, time.Second)
		_, _, err := n.Propose(call, submitCommand(fmt.Sprintf("%s-%d-%d", n.cfg.Name, seed, i)))
		cancel()
		if _, moved := errors.AsType[*leader.NotLeaderError](err); moved {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
}
