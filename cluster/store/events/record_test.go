package events

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm"
)

func TestTypesHaveNames(t *testing.T) {
	if typeEnd > 64 {
		t.Error("a Filter's set has room for 64 types")
	}
	seen := make(map[string]bool)
	for x := Created; x < typeEnd; x++ {
		name := x.String()
		if name == "" || seen[name] || ParseType(name) != x {
			t.Errorf("type %d is named %q", x, name)
		}
		seen[name] = true
	}
	if ParseType("") != 0 || ParseType("unknown") != 0 || typeEnd.String() != "unknown" || len(TypeNames()) != len(seen) {
		t.Error("a name without a type, or a type without a name")
	}
}

func TestCursor(t *testing.T) {
	for text, want := range map[string]Cursor{"0": {}, "7": {7, 0}, "1042.3": {1042, 3}, "18446744073709551615.4294967295": {1<<64 - 1, 1<<32 - 1}} {
		if got, err := ParseCursor(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", ".", "1.", ".1", "-1", "+1", "1.-1", "1.2.3", "1_0", "x", "18446744073709551616", "1.4294967296", "１"} {
		if got, err := ParseCursor(text); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
	if c := (Cursor{5, 2}); c.String() != "5.2" || !c.Before(Cursor{5, 3}) || !c.Before(Cursor{6, 0}) || c.Before(c) || c.Before(Cursor{4, 9}) {
		t.Error("the order of cursors")
	}
}

// randomizeEvent fills an event from small sets of values, so that its fields often equal those of
// the previous event.
func randomizeEvent(rng *rand.Rand, v *Event) {
	text := func() string { return strings.Repeat("x", rng.IntN(3)) + fmt.Sprint(rng.IntN(2)) }
	v.Type = Type(1 + rng.IntN(int(typeEnd)-1))
	v.Principal = text()
	v.Queue = text()
	v.Kind = text()
	v.Worker = text()
	v.Task = rng.Uint64N(9)
	v.Fence = rng.Uint64()
	v.Session = rng.Uint64N(3)
	v.Generation = rng.Uint32N(2)
	v.Attempt = rng.Uint32N(3)
	v.State = fsm.State(rng.IntN(8))
	if rng.IntN(2) == 0 {
		return
	}
	v.Cause, v.Outcome = fsm.Cause(rng.IntN(9)), fsm.Outcome(rng.IntN(20))
	v.Error = text()
	v.Reason = text()
	v.Schedule = text()
	v.Member = text()
	v.Detail = text()
	v.Batch = rng.Uint64N(2)
	v.Broadcast = rng.Uint64N(2)
	v.Number = rng.Uint64N(1 << 40)
	v.Count = rng.Uint64N(9)
	v.Step, v.StepElapsed = text(), rng.Int64N(3)<<32
}

// Encoded events decode unchanged, and equal events have equal bytes.
func TestRecordsRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var enc, again Encoder
	var all []byte
	var want []Event
	for index := uint64(1); index < 300; index++ {
		term, now := index/50+1, int64(1e18)+int64(index)
		enc.Begin(index, term, now)
		again.Begin(index, term, now)
		for sub := range 1 + rng.IntN(20) {
			v := enc.Next()
			randomizeEvent(rng, v)
			if last := &again.lastTwo[again.last]; sub > 0 && rng.IntN(2) == 0 {
				task := v.Task
				fence := v.Fence
				queue := v.Queue
				kind := v.Kind
				*v = *last
				v.Task = task
				v.Fence = fence
				v.Queue = queue
				v.Kind = kind
				again.AddSimilar(task, fence, queue, kind)
			} else if other := &again.lastTwo[1-again.last]; other.Type != 0 && sub > 0 && rng.IntN(2) == 0 {
				task := v.Task
				fence := v.Fence
				queue := v.Queue
				kind := v.Kind
				*v = *other
				v.Task = task
				v.Fence = fence
				v.Queue = queue
				v.Kind = kind
				again.AddAlternating(task, fence, queue, kind)
			} else {
				*again.Next() = *v
				again.Add()
			}
			w := *v
			w.Index = index
			w.Term = term
			w.Now = now
			w.Sub = uint32(sub + 1)
			want = append(want, w)
			enc.Add()
		}
		b, _ := enc.Record()
		if b2, _ := again.Record(); string(b) != string(b2) {
			t.Fatal("the same events have other bytes")
		}
		all = append(binary.AppendUvarint(all, uint64(len(b))), b...)
	}
	var got []Event
	var d Decoder
	d.Reset(all)
	for {
		e, err := d.Next()
		if err != nil {
			t.Fatal(err)
		}
		if e == nil {
			break
		}
		got = append(got, *e)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// A thousand completions in one entry take about five bytes each.
func TestSimilarEventsEncodeCompactly(t *testing.T) {
	var enc Encoder
	enc.Begin(1_000_000, 7, 1_750_000_000_000_000_000)
	for i := range uint64(1000) {
		*enc.Next() = Event{
			Type: Completed, Principal: "worker:host-17.example", Task: 5_000_000 + i, Generation: 1, State: fsm.Succeeded,
			Queue: "mail", Kind: "send", Attempt: 1, Fence: 9_000_000 + i, Session: 12, Worker: "host-17.example", Cause: fsm.CauseCompleted,
		}
		enc.Add()
	}
	if b, n := enc.Record(); n != 1000 || len(b) > 5200 {
		t.Errorf("%d events take %d bytes", n, len(b))
	}
}

// FuzzDecode checks that no input makes the decoder panic or loop forever.
func FuzzDecode(f *testing.F) {
	var enc Encoder
	enc.Begin(3, 2, 1)
	*enc.Next() = Event{Type: Dead, Task: 3, Queue: "q", Error: "no", Cause: fsm.CauseFailed}
	enc.Add()
	*enc.Next() = Event{Type: QueueSet, Queue: "q", Detail: "paused"}
	enc.Add()
	b, _ := enc.Record()
	f.Add(append([]byte{byte(len(b))}, b...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var d Decoder
		d.Reset(b)
		for n := 0; ; n++ {
			if e, err := d.Next(); e == nil || err != nil {
				return
			}
			if n > len(b) {
				t.Fatal("more events than bytes")
			}
		}
	})
}

func BenchmarkEncode(b *testing.B) {
	var enc Encoder
	n := uint64(0)
	for b.Loop() {
		if n%128 == 0 {
			enc.Begin(n, 7, int64(n))
		}
		n++
		*enc.Next() = Event{
			Type: Completed, Principal: "worker:w1", Task: n, Generation: 1, State: fsm.Succeeded, Queue: "mail", Kind: "send",
			Attempt: 1, Fence: n, Session: 12, Worker: "w1", Cause: fsm.CauseCompleted,
		}
		enc.Add()
	}
}
