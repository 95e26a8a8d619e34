package equivalence

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/sim"
)

// The feature levels that the scenarios depend on.
const (
	localSnapshotLevel = 4
	tickLimitLevel     = 4
)

// A state machine that restarts at any entry, with or without the index cache, makes the same
// decisions as one that does not restart (C3).
func TestUninterruptedAndRestarted(t *testing.T) {
	for seed := uint64(1); seed <= max(*seeds/6, 1); seed++ {
		for level := uint32(1); level <= fsm.Level; level++ {
			name := fmt.Sprintf("seed %d differs at level %d", seed, level)
			if cached := compareRestarts(t, name+" during bulk work", bulkLog(t, level, seed), 1); cached == 0 && level >= localSnapshotLevel {
				t.Errorf("no restart at level %d has used the index cache", level)
			}
			simulated, err := sim.Log(level, 8*seed+uint64(level))
			if err != nil {
				t.Fatal(err)
			}
			compareRestarts(t, name+" in a simulation", simulated, 16)
		}
	}
}

// compareRestarts applies a log to one state machine that never restarts and to two that do, one
// with the index cache and one without. They restart every restartInterval entries, and after every
// entry that leaves work for a tick. It returns the number of restarts that used the cache.
func compareRestarts(t *testing.T, name string, log []sim.LogEntry, restartInterval int) (cached int) {
	uninterrupted := fsm.New()
	masters := []*restartingMaster{newRestartingMaster(true), newRestartingMaster(false)}
	for i, entry := range log {
		index := uint64(i + 1)
		want := applyAndDescribe(t, uninterrupted, index, entry)
		_, _, now := uninterrupted.Position()
		due := uninterrupted.NextDue()
		for _, m := range masters {
			if got := applyAndDescribe(t, m.machine, index, entry); got != want {
				t.Fatalf("%s, in entry %d, with the cache %t:\n got %.600s\nwant %.600s", name, index, m.useCache, got, want)
			}
			if i%restartInterval == 0 || (due != 0 && due <= now) {
				m.restart(t)
			}
		}
	}
	for _, m := range masters {
		if !bytes.Equal(fullSnapshot(t, m.machine), fullSnapshot(t, uninterrupted)) {
			t.Fatalf("%s, in the last snapshot, with the cache %t", name, m.useCache)
		}
	}
	return masters[0].cachedRestarts
}

// applyAndDescribe applies an entry, and returns a text that describes its results, its events and
// the resulting state.
func applyAndDescribe(t *testing.T, m *fsm.Machine, index uint64, e sim.LogEntry) string {
	entry, err := fsm.DecodeEntry(e.Data)
	if err != nil {
		t.Fatal(err)
	}
	done := m.Apply(index, e.Term, entry)
	var b strings.Builder
	fmt.Fprintln(&b, "hash", m.Hash(), "next due", m.NextDue(), "idempotency keys", m.RequestIDs())
	for _, r := range done.Results {
		fmt.Fprintln(&b, r.Outcome, r.Outcomes, r.IDs, r.Aborts, r.Batch, r.Count, len(r.Tasks))
	}
	for _, event := range done.Events {
		fmt.Fprintln(&b, event.Kind, event.ID, event.Name, event.Fence, event.Cause, event.Trim, event.Archived)
	}
	return b.String()
}

func fullSnapshot(t *testing.T, m *fsm.Machine) []byte {
	var b bytes.Buffer
	if _, err := m.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// restartingMaster is a state machine together with the files that hold its packed tasks.
type restartingMaster struct {
	machine        *fsm.Machine
	useCache       bool
	cachedRestarts int
	files          []*spoolFile
}

// spoolFile simulates a file that holds one block of packed tasks.
type spoolFile struct {
	*bytes.Reader
	number uint32
}

func newRestartingMaster(useCache bool) *restartingMaster {
	m := &restartingMaster{machine: fsm.New(), useCache: useCache}
	m.machine.Spill(m.newSpill())
	return m
}

func (m *restartingMaster) storeBlock(block []byte) io.ReaderAt {
	file := &spoolFile{bytes.NewReader(bytes.Clone(block)), uint32(len(m.files))}
	m.files = append(m.files, file)
	return file
}

func (m *restartingMaster) newSpill() *fsm.Spill {
	open := func(name []byte) (io.ReaderAt, error) { return m.files[binary.BigEndian.Uint32(name)], nil }
	beside := func(other, own func()) {
		other()
		own()
	}
	return &fsm.Spill{Eager: true, Keep: m.storeBlock, Open: open, Beside: beside}
}

// restart reloads the state machine from the kind of snapshot that a master writes for itself.
func (m *restartingMaster) restart(t *testing.T) {
	state := m.machine.SnapshotWithIndexes()
	spill := m.newSpill()
	var snapshot bytes.Buffer
	var err error
	if state.Level() < localSnapshotLevel {
		_, err = state.WriteTo(&snapshot)
	} else {
		name := func(file io.ReaderAt) ([]byte, error) {
			return binary.BigEndian.AppendUint32(nil, file.(*spoolFile).number), nil
		}
		_, err = state.WriteLocal(&snapshot, fsm.Local{Keep: m.storeBlock, Name: name})
	}
	if err == nil && m.useCache && state.Level() >= localSnapshotLevel && state.HasIndexes() {
		cache := new(bytes.Buffer)
		err = state.WriteIndexes(cache, func(read func()) { read() })
		spill.Indexes = cache
		m.cachedRestarts++
	}
	if err == nil {
		m.machine, err = spill.Restore(&snapshot)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// bulkLog returns a log with operations that each take several entries: delayed tasks become due, a
// queue is purged, its retention changes, and records and idempotency keys expire. With an even
// seed, the cluster is finalized during the expiry.
func bulkLog(t *testing.T, level uint32, seed uint64) (log []sim.LogEntry) {
	rng := rand.New(rand.NewPCG(seed, uint64(level)))
	c := emptyCluster(t, conditions{})
	c.onEntry = func(data []byte, _ *fsm.Applied) { log = append(log, sim.LogEntry{Term: 1, Data: data}) }
	c.finalize(level)
	perSubmit, tick := 450, new(fsmpb.Tick)
	if level >= tickLimitLevel { // with a limit on each tick, fewer tasks need the same number of entries
		perSubmit = 60
		tick.Most = 100 + rng.Uint32N(100)
	}
	catchUp := func(entries int) {
		for due := c.machine.NextDue(); due != 0 && due <= c.now && entries > 0; due = c.machine.NextDue() {
			c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: tick}})
			entries--
		}
	}
	for i := range 10 {
		submit := new(fsmpb.Submit)
		for range perSubmit + rng.IntN(20) {
			key := fmt.Sprintf("order-%x", rng.Uint64())
			submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{Queue: "orders", RequestId: key, Delay: int64(i%2) * fsm.Minute})
		}
		c.now += fsm.Second
		c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}})
	}
	c.now += fsm.Hour
	catchUp(100)
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Sweep{Sweep: &fsmpb.Sweep{What: &fsmpb.TaskFilter{Queue: "orders"}}}})
	catchUp(100)
	c.setQueue("orders", &fsmpb.QueueSettings{Retain: new(int64(25 * fsm.Hour))})
	c.now += 26 * fsm.Hour
	catchUp(2 + rng.IntN(6))
	if seed%2 == 0 {
		c.finalize(fsm.Level)
	}
	catchUp(100)
	if tasks, _, _ := c.machine.Counts(); tasks+c.machine.RequestIDs() > 0 {
		t.Fatalf("at level %d, %d tasks and %d idempotency keys have not expired", level, tasks, c.machine.RequestIDs())
	}
	return log
}
