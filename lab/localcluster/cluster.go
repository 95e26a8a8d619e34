package localcluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// stopGracePeriod is how long a process may take to exit after SIGTERM.
const stopGracePeriod = 20 * time.Second

// pollInterval is how often the masters are queried while waiting for a state.
const pollInterval = 5 * time.Millisecond

// Cluster is a set of masters, each on its own loopback ports.
type Cluster struct {
	// Env is added to the environment of every process. Set it before the first Start.
	Env []string

	binary   string
	dir      string
	args     []string
	key      clusterKey
	masters  []*Master
	founders []*Master // the masters in --peers

	keyWatchers     sync.WaitGroup // the goroutines that reload key files
	stopKeyWatchers []context.CancelFunc

	mu       sync.Mutex // guards the fields below
	workers  []*Worker
	journals map[string]*Journal // keyed by worker id
}

// NewCluster chooses ports and prepares n masters named n1, n2 and so on, with their data, logs and
// journals under dir. args are extra flags for every master. It starts no process.
func NewCluster(binary, dir string, n int, args ...string) (*Cluster, error) {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return nil, fmt.Errorf("locate the binary: %w", err)
	}
	ports, err := FreePorts(3 * n)
	if err != nil {
		return nil, err
	}
	c := &Cluster{binary: binary, dir: dir, args: args, journals: make(map[string]*Journal)}
	for i := range n {
		c.masters = append(c.masters, &Master{
			Name:    fmt.Sprintf("n%d", i+1),
			GRPC:    loopbackAddr(ports[3*i]),
			Raft:    loopbackAddr(ports[3*i+1]),
			HTTP:    loopbackAddr(ports[3*i+2]),
			cluster: c,
		})
	}
	c.founders = slices.Clone(c.masters)
	return c, nil
}

// Dir returns the directory that holds all files of the cluster.
func (c *Cluster) Dir() string { return c.dir }

// Binary returns the absolute path of the cluster's taskraft binary.
func (c *Cluster) Binary() string { return c.binary }

// Masters returns all masters in the order of their names.
func (c *Cluster) Masters() []*Master { return c.masters }

// Addrs returns the gRPC addresses of all masters.
func (c *Cluster) Addrs() []string {
	addrs := make([]string, 0, len(c.masters))
	for _, m := range c.masters {
		addrs = append(addrs, m.GRPC)
	}
	return addrs
}

// Start starts every master that is not running.
func (c *Cluster) Start() error {
	for _, m := range c.masters {
		if m.Running() {
			continue
		}
		if err := m.Start(); err != nil {
			return err
		}
	}
	return nil
}

// Leader waits until a master is the leader and serves requests, and returns that master.
func (c *Cluster) Leader(ctx context.Context) (*Master, error) {
	var leader *Master
	err := Poll(ctx, pollInterval, "a leader serves", func() bool {
		leader = c.findLeader(ctx)
		return leader != nil
	})
	return leader, err
}

// findLeader queries each running master once, and returns the serving leader with the highest
// term, or nil if there is none.
func (c *Cluster) findLeader(ctx context.Context) *Master {
	var leader *Master
	var term uint64
	for _, m := range c.masters {
		if !m.Running() {
			continue
		}
		if s, err := m.Status(ctx); err == nil && s.GetServing() && s.GetTerm() > term {
			leader, term = m, s.GetTerm()
		}
	}
	return leader
}

// NextLeader waits for a serving leader other than old.
func (c *Cluster) NextLeader(ctx context.Context, old *Master) (*Master, error) {
	var leader *Master
	err := Poll(ctx, pollInterval, "a leader other than "+old.Name+" serves", func() bool {
		leader = c.findLeader(ctx)
		return leader != nil && leader != old
	})
	return leader, err
}

// AwaitNoLeader waits until no master serves as the leader.
func (c *Cluster) AwaitNoLeader(ctx context.Context) error {
	return Poll(ctx, pollInterval, "no master serves as leader", func() bool { return c.findLeader(ctx) == nil })
}

// Followers waits for a leader and returns the other running masters.
func (c *Cluster) Followers(ctx context.Context) ([]*Master, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	var followers []*Master
	for _, m := range c.masters {
		if m != leader && m.Running() {
			followers = append(followers, m)
		}
	}
	return followers, nil
}

// AwaitCatchUp waits until m is the leader, or has applied the index that the leader had applied
// when m first reported the leader's term. That target index stays fixed, because under load a
// follower always trails its leader.
func (c *Cluster) AwaitCatchUp(ctx context.Context, m *Master) error {
	var term, target uint64
	return Poll(ctx, pollInterval, m.Name+" has caught up", func() bool {
		leader := c.findLeader(ctx)
		if leader == nil {
			return false
		}
		if leader == m {
			return true
		}
		want, err := leader.Status(ctx)
		if err != nil {
			return false
		}
		have, err := m.Status(ctx)
		if err != nil || have.GetTerm() != want.GetTerm() {
			return false
		}
		if term != want.GetTerm() {
			term, target = want.GetTerm(), want.GetAppliedIndex()
		}
		return have.GetAppliedIndex() >= target
	})
}

// Digest waits until all masters report the digest of their state at the same index, and returns
// that index and digest. It returns an error if the digests differ, because masters at the same
// index must have the same state (C1). The caller must ensure that the state no longer changes.
func (c *Cluster) Digest(ctx context.Context) (index uint64, sha256 string, err error) {
	var diverged error
	err = Poll(ctx, 50*time.Millisecond, "all masters report one index", func() bool {
		index, sha256 = 0, ""
		for _, m := range c.masters {
			d, err := m.digest(ctx)
			switch {
			case err != nil:
				return false
			case index == 0:
				index, sha256 = d.GetIndex(), d.GetSha256()
			case d.GetIndex() != index:
				return false
			case d.GetSha256() != sha256:
				diverged = invariant.Violation("C1", "tables differ at index %d: %s has %s, %s has %s",
					index, c.masters[0].Name, sha256, m.Name, d.GetSha256())
				return true
			}
		}
		return true
	})
	return index, sha256, errors.Join(err, diverged)
}

// StopWorkers sends SIGTERM to every worker, as an operator would, and waits until they have
// exited.
func (c *Cluster) StopWorkers() error {
	var stopping sync.WaitGroup
	running := c.runningWorkers()
	errs := make([]error, len(running))
	for i, w := range running {
		stopping.Go(func() { errs[i] = w.Stop(stopGracePeriod) })
	}
	stopping.Wait()
	return errors.Join(errs...)
}

// Close kills every process of the cluster that is still running, and closes the connections to the
// masters.
func (c *Cluster) Close() error {
	var errs []error
	for _, w := range c.runningWorkers() {
		errs = append(errs, w.Kill())
	}
	for _, m := range c.masters {
		if m.Running() {
			errs = append(errs, m.Kill())
		}
		errs = append(errs, m.close())
	}
	for _, stop := range c.stopKeyWatchers {
		stop()
	}
	c.keyWatchers.Wait()
	return errors.Join(errs...)
}

// Logs returns the tail of every master's and every worker's output.
func (c *Cluster) Logs() string {
	var b strings.Builder
	paths, _ := filepath.Glob(filepath.Join(c.dir, "*.log"))
	for _, path := range paths {
		fmt.Fprintf(&b, "=== %s\n%s\n", filepath.Base(path), readTail(path, 8<<10))
	}
	return b.String()
}

func (c *Cluster) peersFlag() string {
	peers := make([]string, 0, len(c.masters))
	for _, m := range c.founders {
		peers = append(peers, m.Name+"="+m.Raft)
	}
	return strings.Join(peers, ",")
}
