package clustersim

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var (
	firstSeed     = flag.Uint64("first", 1, "the first seed; the others follow it")
	minSeeds      = flag.Uint64("seeds", 2, "play at least so many seeds, however long that takes")
	runDuration   = flag.Duration("for", 0, "play seeds for this long")
	singleSeed    = flag.Uint64("seed", 0, "play this seed alone")
	repeats       = flag.Uint64("times", 1, "with -seed: play it so often")
	trace         = flag.Bool("trace", false, "with -seed: print the masters' logs")
	printCoverage = flag.Bool("cover", false, "print how often everything was met")
	maxFailures   = flag.Int("failures", 5, "stop at so many seeds that fail")
	jobs          = flag.Int("jobs", runtime.GOMAXPROCS(0), "seeds that are played at once")
)

// TestSeeds runs seeds of the simulator. It is a test because a bubble needs one. "make
// sim-cluster" runs many seeds.
func TestSeeds(t *testing.T) {
	dir := inMemoryDir(t)
	plan := Plan{First: *firstSeed, Least: *minSeeds, For: *runDuration, Jobs: *jobs, Failures: *maxFailures}
	var w io.Writer
	if *singleSeed != 0 {
		plan = Plan{First: *singleSeed, Least: *repeats, Jobs: 1, Failures: int(*repeats) + 1, Again: true}
		if *trace {
			w = os.Stdout
		}
	}
	sum := RunSeeds(plan, func(seed uint64) (r Report) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r = runSeedInBubble(t, seed, dir, w)
		})
		return r
	})
	if sum.Failed() || testing.Verbose() {
		sum.Print(os.Stdout, *printCoverage)
	}
	if sum.Failed() {
		t.Fail()
	}
}

// runSeedInBubble runs a seed in a bubble. Goroutines that are still blocked at the end are
// reported as leaks, except for knownLeaks.
func runSeedInBubble(t *testing.T, seed uint64, dir string, w io.Writer) (r Report) {
	r.Seed = seed
	bubble := ""
	defer func() {
		if p := recover(); p != nil {
			if leaked := leakedGoroutines(bubble); leaked != "" || r.Entries == 0 {
				r.Problems = append(r.Problems, fmt.Sprintf("%v (L5)\n%s", p, leaked))
			}
		}
	}()
	synctest.Test(t, func(*testing.T) {
		bubble = bubbleName(goroutineStacks(false)[0])
		r = Run(seed, dir, w)
	})
	return r
}

// knownLeaks lists the functions in which goroutines of the Raft library may block forever. They
// wait for a future that is never resolved after Raft has shut down, for responses to a replication
// that ended in a failed process's store, and for Raft's shutdown. A real process would have
// exited.
var knownLeaks = []string{
	"raft.(*deferError).Error", "raft.(*Raft).pipelineDecode(", "raft.(*raftState).waitShutdown(",
}

// leakedGoroutines returns the stacks of a bubble's remaining goroutines, except for knownLeaks.
func leakedGoroutines(bubble string) (leaked string) {
	for _, s := range goroutineStacks(true) {
		head, rest, _ := strings.Cut(s, "\n")
		if strings.HasPrefix(rest, "sync.") { // skip to the caller of package sync
			if i := strings.Index(rest, "github.com/"); i >= 0 {
				rest = rest[i:]
			}
		}
		frame, _, _ := strings.Cut(rest, "\n")
		in := func(name string) bool { return strings.Contains(frame, name) }
		if bubbleName(head) == bubble && !slices.ContainsFunc(knownLeaks, in) {
			leaked += s + "\n\n"
		}
	}
	return leaked
}

// bubbleName extracts the name of the bubble from the first line of a goroutine's stack.
func bubbleName(stack string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, name, _ := strings.Cut(strings.TrimSuffix(head, "]:"), "synctest ")
	return name
}

func goroutineStacks(all bool) []string {
	b := make([]byte, 8<<20)
	return strings.Split(string(b[:runtime.Stack(b, all)]), "\n\n")
}

// inMemoryDir returns a temporary directory, in memory if possible, so that fsync costs nothing.
func inMemoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "clustersim-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// Data arrives in order. It is late if packets are lost, waits for a cut link to be repaired, and
// does not arrive after a reset.
func TestNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork((&simEnv{seed: 1}).newRand(1), swarm{masters: 2, latency: time.Millisecond, lossRate: 0.3})
		a, b := n.hosts[raftAddress(0)], n.hosts[raftAddress(1)]
		l, err := n.listen(b, b.boot)
		if err != nil {
			t.Fatal(err)
		}
		c, err := n.dial(t.Context(), a, a.boot, b.addr)
		if err != nil {
			t.Fatal(err)
		}
		d, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		read := func() byte {
			var got [1]byte
			if _, err := io.ReadFull(d, got[:]); err != nil {
				t.Fatal(err)
			}
			return got[0]
		}
		for i := range byte(100) {
			if _, err := c.Write([]byte{i}); err != nil {
				t.Fatal(err)
			}
		}
		sent := time.Now()
		for i := range byte(100) {
			if got := read(); got != i {
				t.Fatalf("got %d, want %d", got, i)
			}
		}
		if time.Since(sent) < retransmitTimeout {
			t.Errorf("all arrived within %v, although packets were lost", time.Since(sent))
		}
		n.updateLink(a, b, func(l *link) { l.cut = true })
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		cutFor := time.Minute
		time.AfterFunc(cutFor, func() { n.updateLink(a, b, func(l *link) { l.cut = false }) })
		sent = time.Now()
		read()
		if time.Since(sent) < cutFor {
			t.Error("something arrived over a link that was cut")
		}
		n.updateLink(a, b, func(l *link) { l.narrowUntil = time.Now().Add(cutFor) })
		for _, size := range []int{mtuBlackHoleBytes, mtuBlackHoleBytes + 1} {
			sent = time.Now()
			if _, err := c.Write(make([]byte, size)); err != nil {
				t.Fatal(err)
			}
			for range size {
				read()
			}
			if late := time.Since(sent) > cutFor/2; late != (size > mtuBlackHoleBytes) {
				t.Errorf("%d bytes came after %v over a narrow link", size, time.Since(sent))
			}
		}
		n.updateLink(a, b, func(l *link) { l.cut = true })
		if _, err := c.Write([]byte{2}); err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(cutFor, func() { n.updateLink(a, b, func(l *link) { l.cut = false }) })
		if got := read(); got != 2 {
			t.Errorf("got %d from a connection that was closed behind it, want 2", got)
		}
		if _, err = n.dial(t.Context(), a, a.boot, b.addr); err != nil {
			t.Fatal(err)
		}
		if d, err = l.Accept(); err != nil {
			t.Fatal(err)
		}
		n.updateLink(a, b, func(l *link) { l.reject = true })
		if _, err := d.Read(make([]byte, 1)); err == nil {
			t.Error("a connection survived a reset")
		}
		if _, err := n.dial(t.Context(), a, a.boot, b.addr); err == nil {
			t.Error("a dial got through a firewall")
		}
	})
}
