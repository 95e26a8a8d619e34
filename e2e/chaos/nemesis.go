package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
)

// nemesis does one fault to the masters after the other, and beside them one to the
// workers after the other, and notes each with its effect.
type nemesis struct {
	bed     *testbed
	clients *clientPool
	history bool // the flag -history

	mu     sync.Mutex
	faults []checker.Fault
}

// injector does the faults of one class.
type injector struct {
	*nemesis
	rng   *rand.Rand
	kinds []faultKind
}

// faultFunc returns how it was seen to take effect, and does not return before it is over;
// its target is set at once.
type faultFunc func(ctx context.Context, n *injector, f *checker.Fault) (effect string, err error)

// faultKind is a kind of fault.
type faultKind struct {
	name   string
	inject faultFunc
	needs  string // what not every stage has
	worker bool   // done to workers, beside those done to masters
	long   bool   // half a minute and more: only where it was asked for

	history    bool // only with -history
	unwritable bool // see checker.Fault
}

var allKinds = slices.Concat(processKinds, networkKinds, silenceKinds, diskKinds, memberKinds, historyKinds)

// newNemesis returns a nemesis of these kinds of faults, all but long ones if there
// are none, and its hands.
func newNemesis(s *testbed, c *clientPool, seed uint64, only []string, long, history bool) (*nemesis, []*injector) {
	n := &nemesis{bed: s, clients: c, history: history}
	masters := &injector{nemesis: n, rng: rand.New(rand.NewPCG(seed, 1))}
	workers := &injector{nemesis: n, rng: rand.New(rand.NewPCG(seed, 2))}
	for _, k := range allKinds {
		inj := masters
		if k.worker {
			inj = workers
		}
		switch missing := s.missing[k.needs]; {
		case len(only) > 0 && !slices.Contains(only, k.name), len(only) == 0 && k.long && !long, len(only) == 0 && k.history && !history:
		case missing != "":
			fmt.Printf("chaos: %s: %s is SKIPPED: no %s: %s\n", s.label, k.name, k.needs, missing)
			n.faults = append(n.faults, checker.Fault{Kind: k.name, Skipped: missing})
		default:
			inj.kinds = append(inj.kinds, k)
		}
	}
	return n, []*injector{masters, workers}
}

// faultTimeout is when a fault with its healing counts as hung. It is no bound on speed: on an overloaded
// machine, a rolling restart of three healthy masters can take more than 90 s.
const faultTimeout = 5 * time.Minute

// run does every kind once, in an order of its own, and then again, until the time
// is over; a kind that was begun is finished. A few slow faults can take all that time, so it also
// continues until the run has as many as the checker demands.
func (inj *injector) run(ctx context.Context, duration time.Duration) error {
	deadline := time.Now().Add(duration)
	for len(inj.kinds) > 0 {
		for _, i := range inj.rng.Perm(len(inj.kinds)) {
			if err := sleep.For(ctx, time.Duration(200+inj.rng.IntN(800))*time.Millisecond); err != nil {
				return err
			}
			if time.Now().After(deadline) && inj.injectedCount() >= minimumCounts(duration, nil)["fault"] {
				return nil
			}
			if err := inj.injectOne(ctx, inj.kinds[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// runHistoryKinds does each of those once, so that a short run has them too.
func (inj *injector) runHistoryKinds(ctx context.Context) error {
	for _, k := range inj.kinds {
		if !k.history {
			continue
		}
		if err := inj.injectOne(ctx, k); err != nil {
			return err
		}
	}
	return nil
}

// injectedCount returns how many faults are over.
func (n *nemesis) injectedCount() (count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, f := range n.faults {
		if f.Skipped == "" {
			count++
		}
	}
	return count
}

func (inj *injector) injectOne(ctx context.Context, k faultKind) error {
	ctx, cancel := context.WithTimeoutCause(ctx, faultTimeout, fmt.Errorf("%s: not over within %v", k.name, faultTimeout))
	defer cancel()
	f := checker.Fault{Kind: k.name, Unwritable: k.unwritable, Start: time.Now().UnixNano()}
	effect, err := k.inject(ctx, inj, &f)
	if err == nil && inj.history && !k.worker {
		err = inj.waitForHistoryCopies(ctx)
	}
	f.End, f.Effect = time.Now().UnixNano(), effect
	inj.mu.Lock()
	inj.faults = append(inj.faults, f)
	inj.mu.Unlock()
	fmt.Printf("chaos: %s: %-28s %-4s %5.1f s  %s\n", inj.bed.label, f.Kind, f.Target, time.Duration(f.End-f.Start).Seconds(), effect)
	if err != nil {
		return fmt.Errorf("%s of %s: %w", k.name, f.Target, err)
	}
	return nil
}

func (n *nemesis) save() error {
	return writeJSONLines(filepath.Join(n.bed.dir, "nemesis.jsonl"), n.faults)
}

// randomDuration returns a time from least to most seconds.
func (inj *injector) randomDuration(minSeconds, maxSeconds float64) time.Duration {
	return time.Duration((minSeconds + inj.rng.Float64()*(maxSeconds-minSeconds)) * float64(time.Second))
}

// targetLeader returns the leader and its term.
func (n *nemesis) targetLeader(ctx context.Context, f *checker.Fault) (*localcluster.Master, uint64, error) {
	for {
		m, err := n.bed.cluster.Leader(ctx)
		if err != nil {
			return nil, 0, err
		}
		f.Target = m.Name
		if s, err := m.Status(ctx); err == nil && s.GetServing() {
			return m, s.GetTerm(), nil
		}
	}
}

// targetFollower returns one of the followers.
func (inj *injector) targetFollower(ctx context.Context, f *checker.Fault) (*localcluster.Master, error) {
	followers, err := inj.bed.cluster.Followers(ctx)
	if err != nil {
		return nil, err
	}
	if len(followers) == 0 {
		return nil, errors.New("no follower runs")
	}
	m := followers[inj.rng.IntN(len(followers))]
	f.Target = m.Name
	return m, nil
}

// targetAnyMaster returns the leader or a follower.
func (inj *injector) targetAnyMaster(ctx context.Context, f *checker.Fault) (*localcluster.Master, error) {
	if inj.rng.IntN(2) == 0 {
		m, _, err := inj.targetLeader(ctx, f)
		return m, err
	}
	return inj.targetFollower(ctx, f)
}

// waitUntilDeposed waits until another master serves in a later term.
func (n *nemesis) waitUntilDeposed(ctx context.Context, old *localcluster.Master, term uint64) (string, error) {
	startTime := time.Now()
	newLeader, err := n.bed.cluster.NextLeader(ctx, old)
	if err != nil {
		return "", err
	}
	s, err := newLeader.AwaitStatus(ctx)
	if err != nil || s.GetTerm() <= term {
		return "", err
	}
	return fmt.Sprintf("%s leads in term %d after term %d, within %d ms", newLeader.Name, s.GetTerm(), term, time.Since(startTime).Milliseconds()), nil
}

// startAndRejoin starts a master and waits until it has caught up.
func (n *nemesis) startAndRejoin(ctx context.Context, m *localcluster.Master) error {
	if err := m.Start(); err != nil {
		return err
	}
	return n.bed.cluster.AwaitCatchUp(ctx, m)
}

// otherMasterNames returns the names of all masters but one.
func (n *nemesis) otherMasterNames(m *localcluster.Master) []string {
	var names []string
	for _, o := range n.bed.cluster.Masters() {
		if o != m {
			names = append(names, o.Name)
		}
	}
	return names
}
