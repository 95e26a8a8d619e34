package cluster

import (
	"bufio"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// maxParkedLiveBytes is the size of the live heap at which a master with a limit of 400 MiB rejects
// new work.
const maxParkedLiveBytes = 400 << 20 * 3 / 4

// BenchmarkParked measures the live heap of a state with suspended workflows, using a master's
// default settings and spill files. It reports the peak while the workflows are created, and the
// size after a snapshot of them is restored.
func BenchmarkParked(b *testing.B) {
	for _, tt := range []struct {
		name                   string
		workflows, steps, size int
	}{
		{"20000x10x10kB", 20_000, 10, 10_000},
		{"20000x100x1kB", 20_000, 100, 1000},
		{"1000000x3x20B", 1_000_000, 3, 20},
	} {
		b.Run(tt.name, func(b *testing.B) {
			for b.Loop() {
				config := benchSpill(b)
				state := newParkedState(b, config)
				peak := 0.0
				for i := range tt.workflows / parkBatchSize {
					state.park(b, tt.steps, tt.size)
					if (i+1)*parkBatchSize%(tt.workflows/20) == 0 {
						peak = max(peak, liveMiB(b))
					}
				}
				b.ReportMetric(peak, "peak-MiB")
				state.restore(b, config)
				b.ReportMetric(liveMiB(b), "restored-MiB")
				if n := state.machine.Queue(fsm.DefaultQueue).Counts[fsm.Scheduled]; int(n) != tt.workflows {
					b.Fatalf("%d workflows are suspended, want %d", n, tt.workflows)
				}
			}
		})
	}
}

func benchSpill(b *testing.B) *fsm.Spill {
	dir, err := datadir.Open(b.TempDir(), datadir.Options{Name: "n1", Create: true})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = dir.Close() })
	store := &spill.Store{Spool: dir.Spool, Log: slog.New(slog.DiscardHandler)}
	return &fsm.Spill{Above: DefaultConfig().PayloadMemory, Keep: store.Keep, Join: spill.Join}
}

func liveMiB(b *testing.B) float64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	if stats.HeapAlloc > maxParkedLiveBytes {
		b.Fatalf("the live heap has %d MiB, want at most %d", stats.HeapAlloc>>20, maxParkedLiveBytes>>20)
	}
	return float64(stats.HeapAlloc) / (1 << 20)
}

// parkBatchSize is how many workflows run concurrently.
const parkBatchSize = 100

type parkedState struct {
	machine *fsm.Machine
	index   uint64
}

func newParkedState(b *testing.B, config *fsm.Spill) *parkedState {
	s := &parkedState{machine: fsm.New()}
	s.machine.Spill(config)
	s.apply(b, &fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: fsm.Level}}})
	s.apply(b, &fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	s.apply(b, &fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: parkBatchSize, Steps: true, Queues: []*fsmpb.QueueWeight{{Queue: fsm.DefaultQueue, Weight: 1}},
	}}})
	return s
}

func (s *parkedState) apply(b *testing.B, c *fsmpb.Command) fsm.Result {
	s.index++
	entry := &fsm.Entry{Level: 1, Term: 1, Now: int64(s.index) * fsm.Millisecond, Commands: []*fsmpb.Command{c}}
	result := s.machine.Apply(s.index, 1, entry).Results[0]
	if result.Outcome != fsm.Accepted {
		b.Fatalf("entry %d: %v", s.index, result.Outcome)
	}
	return result
}

// park runs parkBatchSize new workflows until they wait for a signal.
func (s *parkedState) park(b *testing.B, steps, size int) {
	submit := new(fsmpb.Submit)
	for range parkBatchSize {
		submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{Kind: "agent", Payload: []byte("{}")})
	}
	s.apply(b, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}})
	assign := &fsmpb.Assign{Session: s.machine.SessionOf("w").ID, N: parkBatchSize}
	tasks := s.apply(b, &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: assign}}).Tasks
	for step := range steps {
		checkpoint := &fsmpb.Checkpoint{Worker: "w", Boot: "b"}
		for _, t := range tasks {
			done := &fsmpb.StepDone{Task: t.ID, Fence: t.Fence, Name: "turn " + strconv.Itoa(step), Result: make([]byte, size)}
			checkpoint.Items = append(checkpoint.Items, done)
		}
		s.apply(b, &fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: checkpoint}})
	}
	fail := &fsmpb.Fail{Worker: "w", Boot: "b"}
	for _, t := range tasks {
		wait := &fsmpb.Park{Kind: uint32(fsm.StepSignal), Name: "approve", Patience: 24 * fsm.Hour}
		fail.Items = append(fail.Items, &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: []*fsmpb.Park{wait}}})
	}
	s.apply(b, &fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: fail}})
}

// restore replaces the state machine with one that is restored from its snapshot.
func (s *parkedState) restore(b *testing.B, config *fsm.Spill) {
	file, err := os.Create(filepath.Join(b.TempDir(), "snapshot"))
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()
	if _, err := s.machine.Snapshot().WriteTo(file); err != nil {
		b.Fatal(err)
	}
	if _, err := file.Seek(0, 0); err != nil {
		b.Fatal(err)
	}
	s.machine = nil
	s.machine, err = config.Restore(bufio.NewReader(file))
	if err != nil {
		b.Fatal(err)
	}
}
