package archive

import (
	"bytes"
	"flag"
	"fmt"
	"math"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

var benchTasks = flag.Uint64("archived", 100_000, "the number of tasks that BenchmarkLookup searches among")

// fillArchive archives n tasks. Each has about 250 bytes of JSON, one unique label and one shared
// label.
func fillArchive(b *testing.B, w *testEnv, a *Archive, n uint64) {
	template, _ := w.m.Task(w.runTasks("mail", 1, 10)[0])
	state := w.m.Archive()
	for id := uint64(1); id <= n; id++ {
		t := *template
		t.ID = id
		t.SubmittedAt = time.Now().UnixNano()
		t.FinishedAt = time.Now().UnixNano()
		t.Extras = &fsm.TaskExtras{RareExtras: new(fsm.RareExtras), Labels: []fsm.Label{{Key: "order", Value: strconv.FormatUint(id, 10)}, {Key: "tenant", Value: strconv.FormatUint(id%100, 10)}}}
		t.Payload = fmt.Appendf(nil, `{"to": "customer-%d@example.org", "order": %d, "token": "%016x%016x", "cents": %d, "currency": "EUR", `+
			`"template": "invoice", "locale": "en-GB", "subject": "Your invoice is ready", "attach": true}`,
			w.rng.IntN(1e6), id, w.rng.Uint64(), w.rng.Uint64(), w.rng.IntN(1e5))
		state.Counts[fsm.SeriesSucceeded]++
		a.Record(&fsm.Applied{Events: []fsm.Event{{Kind: fsm.TaskTrimmed, Task: &t, Archived: true}}}, state, t.FinishedAt)
		if id%10_000 == 0 || id == n {
			if err := a.Flush(b.Context()); err != nil {
				b.Fatal(err)
			}
		}
	}
	if s := a.Stats(); s.Tasks[fsm.SeriesSucceeded] != n {
		b.Fatalf("not all tasks were archived: %+v", s)
	}
}

// compressAll immediately does the compression that the maintainer does gradually after a burst.
// The archive must be closed.
func compressAll(b *testing.B, a *Archive) {
	m := maintainer{Archive: a, workingSince: time.Now().Add(24 * time.Hour)}
	a.lastRawWriteAt = time.Time{}
	for todo := m.filesNeedingWork(); len(todo) > 0; todo = m.filesNeedingWork() {
		if err := m.maintainFile(b.Context(), todo[0]); err != nil {
			b.Fatal(err)
		}
	}
}

func liveHeapBytes() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkLookup finds one task among -archived, in compressed files that the page cache may hold. heap-MiB is
// the live memory of the whole process afterwards.
func BenchmarkLookup(b *testing.B) {
	w, n := newTestEnv(b), *benchTasks
	cfg := w.config(b.TempDir())
	a := w.open(cfg)
	fillArchive(b, w, a, n)
	a.Close()
	<-a.done
	compressAll(b, a)
	a = w.open(cfg)
	run := func(name string, query func(id uint64) Query) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				id := 1 + w.rng.Uint64N(n)
				if found, err := a.Search(b.Context(), query(id)); err != nil || len(found.Records) != 1 || found.Records[0].ID != id {
					b.Fatalf("task %d: %+v, %v", id, found, err)
				}
			}
			b.ReportMetric(liveHeapBytes()/(1<<20), "heap-MiB")
			b.ReportMetric(float64(a.Stats().Bytes)/float64(n), "disk-B/task")
		})
	}
	run("id", func(id uint64) Query { return Query{Low: id, High: id, Limit: 1} })
	run("label", func(id uint64) Query {
		labels := []*fsmpb.Label{{Key: "order", Value: strconv.FormatUint(id, 10)}}
		return Query{High: math.MaxUint64, Limit: 100, Filter: &fsmpb.TaskFilter{Labels: labels}}
	})
	b.Run("parent", func(b *testing.B) {
		for b.Loop() {
			q := Query{High: math.MaxUint64, Limit: 100, Parents: []uint64{1 + w.rng.Uint64N(n)}}
			if found, err := a.Search(b.Context(), q); err != nil || len(found.Records) != 0 {
				b.Fatalf("%+v, %v", found, err)
			}
		}
	})
	run("scan", func(id uint64) Query {
		text := fmt.Appendf(nil, `"order": %d,`, id)
		return Query{High: math.MaxUint64, Limit: 100, For: time.Hour, Match: func(t *fsm.Task) bool { return bytes.Contains(t.Payload, text) }}
	})
}
