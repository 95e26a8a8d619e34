package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/traceback"
)

// filter returns a random task filter.
func (c *commandGenerator) filter() *fsmpb.TaskFilter {
	f := new(fsmpb.TaskFilter)
	for range c.between(0, 2) {
		f.States = append(f.States, uint32(c.between(1, int64(Cancelled))))
	}
	switch c.between(0, 9) {
	case 0:
		f.Queue = c.queue()
	case 1:
		f.Kind = c.pick("succeeded", "dead", "completed", "none")
	case 2:
		f.Labels = singleLabel(c.pick("a", "b"), c.pick("1", "2"))
	case 3:
		f.Labels = slices.Concat(singleLabel("a", "1"), singleLabel("b", "2"))
	case 4:
		f.Batch = uint64(c.between(1, 4))
	case 5:
		f.Worker, _ = c.worker()
	case 6:
		f.First = c.id()
	case 7:
		f.Last = c.id()
	case 8:
		f.Since = c.m.now - c.between(0, 60)*Second
	case 9:
		f.Until = c.m.now - c.between(-1, 60)*Second
	}
	if c.oneIn(4) {
		f.Queue = c.queue()
	}
	if c.m.atLevel(2) && c.oneIn(8) {
		f.WaitsFor = c.pick("a", "b", "c")
	}
	return f
}

func singleLabel(key, value string) []*fsmpb.Label { return []*fsmpb.Label{{Key: key, Value: value}} }

// matchesFilter is a simple reference implementation of task filters.
func matchesFilter(m *Machine, f *fsmpb.TaskFilter, t *Task) bool {
	var lastWorker string
	if n := len(t.Ended); n > 0 {
		lastWorker = t.Ended[n-1].Worker
	}
	if t.IsHeldBySession() || t.Redeemable {
		lastWorker = t.Worker
	}
	var group uint64
	switch {
	case f.Group == 0:
	case f.ScheduledFor == 0 && t.State == Dead:
		group = m.deadGroupID(t)
	case f.ScheduledFor == uint32(ForRetry):
		group = retryGroup(t)
	}
	b := m.Batch(f.Batch)
	for _, want := range f.Labels {
		if t.Extras == nil || !slices.Contains(t.Extras.Labels, Label{Key: want.Key, Value: want.Value}) {
			return false
		}
	}
	return (len(f.States) == 0 || slices.Contains(f.States, uint32(t.State))) &&
		(f.Queue == "" || f.Queue == t.Queue) && (f.Kind == "" || f.Kind == t.Kind) && (f.Worker == "" || f.Worker == lastWorker) &&
		(f.WaitsFor == "" || (t.Steps().Parked && slices.ContainsFunc(slices.Collect(t.Steps().Open()), func(w *Wait) bool { return w.Name == f.WaitsFor }))) &&
		(f.ScheduledFor == 0 || f.ScheduledFor == uint32(t.ScheduledFor())) && (f.Group == 0 || f.Group == group) && (f.Batch == 0 || (b != nil && t.Extras != nil && t.Extras.Batch == f.Batch)) &&
		(f.Since == 0 || t.SubmittedAt >= f.Since) && (f.Until == 0 || t.SubmittedAt < f.Until) &&
		t.ID >= f.First && (f.Last == 0 || t.ID <= f.Last)
}

func retryGroup(t *Task) uint64 { return GroupID(t.Queue, t.Kind, traceback.Title(t.Error)) }

// checkSearches checks that searches find the same tasks as a scan of all tasks. That must hold at
// every log index.
func checkSearches(tb reporter, m *Machine) {
	tb.Helper()
	checkSubsets(tb, m)
	c := &commandGenerator{seed: m.index, m: m}
	filters := []*fsmpb.TaskFilter{{}, c.filter(), c.filter()}
	if key, _, ok := m.deadLetters.groups.Min(); ok {
		filters = append(filters, &fsmpb.TaskFilter{Group: key})
	}
	filters = append(filters, &fsmpb.TaskFilter{ScheduledFor: uint32(ForDelay) + uint32(m.index%5)})
	for t := range m.Find(&fsmpb.TaskFilter{ScheduledFor: uint32(ForRetry)}, 0) {
		filters = append(filters, &fsmpb.TaskFilter{ScheduledFor: uint32(ForRetry), Group: retryGroup(t)})
		break
	}
	for _, f := range filters {
		var want, got []uint64
		for t := range m.TasksBefore(0) {
			if matchesFilter(m, f, t) {
				want = append(want, t.ID)
			}
		}
		for t := range m.Find(f, 0) {
			got = append(got, t.ID)
		}
		if !slices.Equal(got, want) || m.Count(f) != len(want) {
			tb.Fatalf("search %v finds %v and counts %d, want %v", f, got, m.Count(f), want)
		}
		if len(want) > 1 {
			for t := range m.Find(f, want[0]) {
				if t.ID != want[1] {
					tb.Fatalf("search %v from %d on finds %d, want %d", f, want[0], t.ID, want[1])
				}
				break
			}
		}
	}
}

// checkSubsets checks that each subset selects the same tasks as a scan.
func checkSubsets(tb reporter, m *Machine) {
	tb.Helper()
	var workflows, dependents []uint64
	idsByKey := make(map[string][]uint64)
	for t := range m.TasksBefore(0) {
		if (t.IsWorkflow() || t.Steps().Len() > 0) && !t.IsChild() {
			workflows = append(workflows, t.ID)
		}
		if t.Extras != nil && len(t.Extras.After) > 0 && m.tasks.Head(t.ID) != nil {
			dependents = append(dependents, t.ID)
		}
		if t.Extras != nil && t.Extras.UniqueKey != "" {
			idsByKey[t.Extras.UniqueKey] = append(idsByKey[t.Extras.UniqueKey], t.ID)
		}
	}
	check := func(name string, subset Subset, want []uint64) {
		if got := findIDs(m, subset); !slices.Equal(got, want) {
			tb.Fatalf("the subset of %s has %v, want %v", name, got, want)
		}
	}
	check("workflows", Workflows(), workflows)
	check("dependents", Dependents(), dependents)
	for key, ids := range idsByKey {
		check("the unique key "+key, CandidatesForUniqueKey(key), ids)
	}
}

func findIDs(m *Machine, subsets ...Subset) (ids []uint64) {
	for t := range m.Find(new(fsmpb.TaskFilter), 0, subsets...) {
		ids = append(ids, t.ID)
	}
	return ids
}

func TestACommonUniqueKeyIsLeftToAScan(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	for i := range maxIDsOfUniqueKey + 2 {
		spec := &fsmpb.TaskSpec{Kind: strconv.Itoa(i), UniqueKey: "common"}
		if i == 0 {
			spec.UniqueKey = "rare"
		}
		w.applyDecoded(&Entry{Level: Level, Term: 1, Now: w.now, Commands: []*fsmpb.Command{submitCmd(spec)}})
	}
	rare, common := findIDs(w.m, CandidatesForUniqueKey("rare")), findIDs(w.m, CandidatesForUniqueKey("common"))
	if !slices.Equal(rare, []uint64{1}) || len(common) != maxIDsOfUniqueKey+2 {
		t.Errorf("the rare key has the candidates %v, and the common key %d", rare, len(common))
	}
}

func TestFindReadsPayloadsFromDiskBackwards(t *testing.T) {
	w, disk := newTestMachine(t), new(fakeDisk)
	w.raiseLevel()
	w.m.Spill(disk.spill(0))
	payload := func(id uint64) []byte { return bytes.Repeat([]byte{byte(id)}, int(id*id%9001)) }
	specs := benchSpecs(1000)
	for i, s := range specs {
		s.Payload, s.Kind = payload(uint64(i+1)), strconv.Itoa(i%7)
	}
	w.applyDecoded(&Entry{Level: Level, Term: 1, Now: w.now, Commands: []*fsmpb.Command{submitCmd(specs...)}})
	packAll(w.m)
	m := disk.restore(t, w.m, 0)
	for kind, want := range map[string]int{"": 1000, "3": 143} {
		found := slices.Collect(m.Find(&fsmpb.TaskFilter{Kind: kind}, 0))
		if len(found) != want || slices.ContainsFunc(found, func(t *Task) bool { return !bytes.Equal(t.Payload, payload(t.ID)) }) {
			t.Errorf("kind %q: got %d tasks, want %d with their own payloads", kind, len(found), want)
		}
	}
}

// TestIDRuns encodes sets as runs and decodes them again, and checks that invalid runs are
// rejected.
func TestIDRuns(t *testing.T) {
	c := &commandGenerator{seed: 5}
	s := new(index.IDSet)
	for range 5000 {
		s.Add(uint64(c.between(1, 20_000)))
	}
	for _, set := range []*index.IDSet{new(index.IDSet), s, s.Clone()} {
		back, ok := index.IDSetFromRuns(set.Runs(), 20_000)
		if !ok || !slices.Equal(slices.Collect(back.From(0)), slices.Collect(set.From(0))) {
			t.Errorf("%d ids come back as %d, %v", set.Len(), back.Len(), ok)
		}
	}
	for _, bad := range [][]uint64{{1}, {0, 1}, {1, 0}, {1, 1, 0, 1}, {1, 21}, {21, 1}, {1, 20, 1, 1}, {1 << 63, 1, 1 << 63, 1}, {1, 1 << 63}} {
		if _, ok := index.IDSetFromRuns(bad, 20); ok {
			t.Errorf("%v is taken for runs of ids up to 20", bad)
		}
	}
}

// BenchmarkSearch measures fetching a page of 100 tasks from states of different sizes. One task in
// a thousand has a different kind and label.
func BenchmarkSearch(b *testing.B) {
	for _, n := range []int{10_000, 1_000_000} {
		w := newTestMachine(b)
		w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}, {Queue: "rare"}}}))
		for at := 0; at < n; at += benchBatchSize {
			specs := benchSpecs(benchBatchSize)
			for i := range specs {
				if (at+i)%1000 == 0 {
					specs[i].Kind, specs[i].Labels = "odd", singleLabel("tenant", "7")
				}
			}
			w.do(submitCmd(specs...))
		}
		for _, f := range []struct {
			name string
			f    *fsmpb.TaskFilter
		}{
			{"all", &fsmpb.TaskFilter{}},
			{"state", &fsmpb.TaskFilter{States: []uint32{uint32(Ready)}}},
			{"label", &fsmpb.TaskFilter{Labels: singleLabel("tenant", "7")}},
			{"kind+queue+state", &fsmpb.TaskFilter{States: []uint32{uint32(Ready)}, Queue: "bench", Kind: "odd"}},
			{"time", &fsmpb.TaskFilter{Until: w.now + 1, Since: 1}},
			{"nothing", &fsmpb.TaskFilter{States: []uint32{uint32(Dead)}, Queue: "bench"}},
		} {
			b.Run(fmt.Sprintf("%s/tasks=%d", f.name, n), func(b *testing.B) {
				for b.Loop() {
					got := 0
					for range w.m.Find(f.f, uint64(n/2)) {
						got++
						if got == 100 {
							break
						}
					}
				}
			})
		}
	}
}

// Searches find replaced tasks by their new labels, on both sides of a boundary between blocks of
// ids.
func TestLabelsInOlderBlocks(t *testing.T) {
	w, disk := newTestMachine(t), new(fakeDisk)
	w.raiseLevel()
	w.m.Spill(disk.spill(0))
	label := func(n int) []*fsmpb.Label { return []*fsmpb.Label{{Key: "tenant", Value: strconv.Itoa(n % 4)}} }
	submit := func(from, to, shift int) {
		specs := benchSpecs(to - from)
		for i, s := range specs {
			s.UniqueKey = strconv.Itoa(from + i)
			s.Replace = true
			s.Delay = Hour
			s.Labels = label((from + i) * shift)
		}
		w.applyDecoded(&Entry{Level: Level, Term: 1, Now: w.now, Commands: []*fsmpb.Command{submitCmd(specs...)}})
		packAll(w.m)
	}
	for n := 0; n < 5000; n += 1000 {
		submit(n, n+1000, 1)
	}
	submit(4000, 4400, 0)
	for _, m := range []*Machine{w.m, disk.restore(t, w.m, 0)} {
		for n, want := range []int{1550, 1150, 1150, 1150} {
			if got := m.Count(&fsmpb.TaskFilter{Labels: label(n)}); got != want {
				t.Errorf("tenant %d has %d tasks, want %d", n, got, want)
			}
		}
	}
}
