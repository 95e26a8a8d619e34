package apply

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestEveryKindIsRecorded fails if the state machine has a kind of event that the event log does
// not record. Add a type to package events, and a case to fillTaskEvent or fillNonTaskEvent.
func TestEveryKindIsRecorded(t *testing.T) {
	const unknown = "unknown"
	about := map[fsm.EventKind]bool{fsm.TaskTrimmed: true, fsm.ReportRefused: true, fsm.StepRecorded: true, fsm.TaskReplaced: true, fsm.TaskUpdated: true}
	for k := fsm.TaskSubmitted; k <= fsm.AttemptVoid; k++ {
		about[k] = true
	}
	for k := fsm.TaskSubmitted; k.String() != unknown; k++ {
		ev := &fsm.Event{Kind: k, Name: "x"}
		v := new(events.Event)
		if about[k] {
			ev.Task = &fsm.Task{ID: 1, State: fsm.Dead, Options: &fsm.Options{}, Attempt: &fsm.Attempt{}, ResultFields: &fsm.ResultFields{}}
			fillTaskEvent(v, ev, &fsmpb.Command{})
		} else {
			fillNonTaskEvent(v, ev, &fsmpb.Command{}, &fsm.Result{IDs: []uint64{1}})
		}
		if (v.Type == 0) != (k == fsm.QueueOpened || k == fsm.SessionAwaited) || v.Type.String() == unknown {
			t.Errorf("%s is recorded as %q", k, v.Type)
		}
	}
}

// The first entry of a term has no commands. It can still emit QueueOpened, for a key whose rate
// limit has refilled during the election.
func TestEntryWithoutCommands(t *testing.T) {
	m := fsm.New()
	now := int64(1_750_000_000 * fsm.Second)
	index := uint64(0)
	w := eventWriter{ring: newMemoryRing()}
	apply := func(commands ...*fsmpb.Command) *fsm.Applied {
		index++
		done := m.Apply(index, 1, &fsm.Entry{Level: 2, Term: 1, Now: now, Commands: commands})
		w.writeEntry(done, commands, now)
		return done
	}
	limit := &fsmpb.RateLimit{Tokens: 1, Period: fsm.Second, Burst: 1}
	apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "q", Settings: &fsmpb.QueueSettings{RatePerKey: limit}}}})
	apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 2, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}}}})
	task := &fsmpb.TaskSpec{Queue: "q", ConcurrencyKey: "k"}
	apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{task, task}}}})
	apply(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: 2}}})
	now += 2 * fsm.Second
	if done := apply(); len(done.Events) != 1 || done.Events[0].Kind != fsm.QueueOpened {
		t.Errorf("events %v, want the queue opened", done.Events)
	}
}

// The test encodes a mix of ordinary and other events with and without the fast path for ordinary
// events. The bytes must be equal.
func TestRepeatEncodingMatchesFullEncoding(t *testing.T) {
	rng, m := rand.New(rand.NewPCG(3, 4)), fsm.New()
	quick, plain := eventWriter{ring: newMemoryRing()}, eventWriter{ring: newMemoryRing()}
	index, ordinary := uint64(0), 0
	apply := func(commands ...*fsmpb.Command) *fsm.Applied {
		index++
		now := int64(1_750_000_000+index) * fsm.Second
		done := m.Apply(index, 1, &fsm.Entry{Level: 1, Term: 1, Now: now, Commands: commands})
		quick.writeEntry(done, commands, now)
		for i := range done.Events {
			if done.Events[i].Ordinary {
				done.Events[i].Ordinary, ordinary = false, ordinary+1
			}
		}
		plain.writeEntry(done, commands, now)
		got, _ := quick.enc.Record()
		if want, _ := plain.enc.Record(); !bytes.Equal(got, want) {
			t.Fatalf("entry %d:\n got %x\nwant %x", index, got, want)
		}
		return done
	}
	queues := []*fsmpb.QueueWeight{{Queue: "a"}, {Queue: "b"}}
	workers := []string{"v", "w"}
	apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "a", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(20))}}}})
	for _, w := range workers {
		apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{Worker: w, Boot: "x", Slots: 40, Queues: queues}}})
	}
	var next []*fsmpb.Command
	for range 500 {
		submit := &fsmpb.Submit{}
		for range 1 + rng.IntN(30) {
			submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{
				Queue: queues[rng.IntN(8)/7].Queue, Kind: strconv.Itoa(rng.IntN(8) / 7), Retain: new(int64(10 * fsm.Second)),
				Delay: int64(rng.IntN(8) / 7), MaxAttempts: new(uint32(1 + rng.IntN(2))), ConcurrencyKey: strings.Repeat("k", rng.IntN(20)/19),
			})
		}
		if rng.IntN(8) == 0 {
			submit.Batch = &fsmpb.BatchSpec{}
		}
		next = append(next, &fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{}}}, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}})
		for i := range workers {
			next = append(next, &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: uint64(i + 1), N: 12}}})
		}
		results := apply(next...).Results[len(next)-len(workers):]
		next = nil
		for i, w := range workers {
			done := &fsmpb.Complete{Worker: w, Boot: "x"}
			failed := &fsmpb.Fail{Worker: w, Boot: "x"}
			for _, task := range results[i].Tasks {
				if rng.IntN(8) == 0 {
					failed.Items = append(failed.Items, &fsmpb.Failure{Task: task.ID, Fence: task.Fence, Error: "no"})
				} else {
					done.Items = append(done.Items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence})
				}
			}
			next = append(next, &fsmpb.Command{Principal: w, Kind: &fsmpb.Command_Complete{Complete: done}}, &fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: failed}})
		}
	}
	if ordinary < 10_000 {
		t.Errorf("only %d events are ordinary", ordinary)
	}
}

func TestTruncateText(t *testing.T) {
	for _, s := range []string{"", strings.Repeat("x", events.MaxErrorBytes)} {
		if truncateText(s) != s {
			t.Errorf("%d bytes are cut", len(s))
		}
	}
	for _, s := range []string{strings.Repeat("x", events.MaxErrorBytes+1), strings.Repeat("é", events.MaxErrorBytes)} {
		if got := truncateText(s); len(got) > events.MaxErrorBytes || len(got) < events.MaxErrorBytes-5 || !strings.HasSuffix(got, "…") || strings.ContainsRune(got, '\ufffd') {
			t.Errorf("%d bytes are cut to %q", len(s), got)
		}
	}
}

func TestQueueDetail(t *testing.T) {
	set := func(c *fsmpb.SetQueue) string {
		typ, detail := describeQueueChange(c)
		return strings.TrimSpace(typ.String() + " " + detail)
	}
	for want, c := range map[string]*fsmpb.SetQueue{
		"queue_paused":                 {Paused: new(true)},
		"queue_resumed":                {Paused: new(false)},
		"queue_set":                    {},
		"queue_set max_running=3":      {Settings: &fsmpb.QueueSettings{MaxRunning: new(uint32(3))}, Paused: new(true)},
		"queue_set retain=5s, weights": {Settings: &fsmpb.QueueSettings{Retain: new(int64(5 * fsm.Second)), Weights: map[string]uint32{"ada": 2}}},
		"queue_set rate=9/1s burst 3":  {Settings: &fsmpb.QueueSettings{Rate: &fsmpb.RateLimit{Tokens: 9, Period: fsm.Second, Burst: 3}}},
		"queue_set max_running unset":  {Unset: []uint32{9, 9999}},
	} {
		if got := set(c); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// BenchmarkEvents measures recording an entry that submits, starts and finishes 500 tasks each.
func BenchmarkEvents(b *testing.B) {
	const tasks = 500
	for _, queues := range []int{1, 100} {
		b.Run("queues="+strconv.Itoa(queues), func(b *testing.B) {
			w := eventWriter{ring: events.Open(events.Config{MemoryEvents: 1 << 16, MemoryBytes: 32 << 20, Logger: slog.New(slog.DiscardHandler)})}
			defer w.ring.Close()
			done, worker := &fsm.Applied{}, fsm.Attempt{Worker: "host-17.example"}
			for _, ev := range []fsm.Event{
				{Kind: fsm.TaskFinished, Cause: fsm.CauseCompleted, Session: 3}, {Kind: fsm.TaskSubmitted, Command: 1}, {Kind: fsm.TaskAssigned, Command: 2, Session: 3},
			} {
				for i := range uint64(tasks) {
					ev.Task = &fsm.Task{
						ID: 1_000_000 + i, State: fsm.Succeeded, Generation: 1, Attempts: 1, Attempt: &worker, ResultFields: &fsm.ResultFields{},
						Options: &fsm.Options{Queue: "bench-" + strconv.Itoa(int(i)%queues), Kind: "noop"},
					}
					ev.ID = ev.Task.ID
					ev.Options = ev.Task.Options
					ev.Ordinary = true
					if ev.Session != 0 {
						ev.Fence = 2_000_000 + i
					}
					done.Events = append(done.Events, ev)
				}
			}
			commands := []*fsmpb.Command{{Principal: "worker:host-17.example"}, {Principal: "client:01020304"}, {Principal: "master:n1"}}
			b.ReportAllocs()
			for b.Loop() {
				done.Index++
				w.writeEntry(done, commands, 1)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*tasks), "ns/task")
		})
	}
}
