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

// nemesis holds the state that the injectors share, and records each fault with its effect. One
// injector targets the masters while another targets the workers.
type nemesis struct {
	bed     *testbed
	clients *clientPool
	history bool // the flag -history

	mu     sync.Mutex
	faults []checker.Fault
}

// injector injects the faults of one class (masters or workers), one at a time.
type injector struct {
	*nemesis
	rng   *rand.Rand
	kinds []faultKind
}

// faultFunc injects a fault, and returns after the fault is over. It sets f.Target as soon as it
// has chosen a target. effect describes the evidence that the fault took effect, and is empty if
// there was none.
type faultFunc func(ctx context.Context, n *injector, f *checker.Fault) (effect string, err error)

// faultKind is a named fault with the conditions under which it is used.
type faultKind struct {
	name   string
	inject faultFunc
	needs  string // a capability that not every testbed has, such as needsDisk
	worker bool   // targets workers, concurrently with the faults of masters
	long   bool   // takes half a minute or more, so it runs only on request

	history    bool // only with -history
	unwritable bool // see checker.Fault
}

var allKinds = slices.Concat(processKinds, networkKinds, silenceKinds, diskKinds, memberKinds, bucketKinds, stormKinds, historyKinds)

// newNemesis returns a nemesis and its injectors. The parameter only lists the kinds of faults to
// inject. An empty list selects all kinds, except that the long kinds require long, and the history
// kinds require history.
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

// faultTimeout is the time after which a fault, including its recovery, counts as hung. It is not a
// performance bound: on an overloaded machine, a rolling restart of three healthy masters can take
// more than 90 s.
const faultTimeout = 5 * time.Minute

// run injects every kind of fault once in random order, and repeats that until duration has passed.
// A fault in progress is completed. A few slow faults can use up all the time, so run also
// continues until the run has as many faults as the checker demands.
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

// runHistoryKinds injects each history fault once, so that even a short run includes them.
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

// injectedCount returns how many faults have been completed.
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

// randomDuration returns a random duration between minSeconds and maxSeconds.
func (inj *injector) randomDuration(minSeconds, maxSeconds float64) time.Duration {
	return time.Duration((minSeconds + inj.rng.Float64()*(maxSeconds-minSeconds)) * float64(time.Second))
}

// targetLeader waits for a serving leader, makes it the target of f, and returns it with its term.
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

// targetFollower picks a random follower and makes it the target of f.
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

// targetAnyMaster picks the leader or a follower at random and makes it the target of f.
func (inj *injector) targetAnyMaster(ctx context.Context, f *checker.Fault) (*localcluster.Master, error) {
	if inj.rng.IntN(2) == 0 {
		m, _, err := inj.targetLeader(ctx, f)
		return m, err
	}
	return inj.targetFollower(ctx, f)
}

// waitUntilDeposed waits until another master leads, and describes the change. The description is
// empty unless the new leader's term is later than term.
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

// otherMasterNames returns the names of all masters except m.
func (n *nemesis) otherMasterNames(m *localcluster.Master) []string {
	var names []string
	for _, o := range n.bed.cluster.Masters() {
		if o != m {
			names = append(names, o.Name)
		}
	}
	return names
}
