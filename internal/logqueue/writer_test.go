package logqueue

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
)

func TestBlockedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, out := io.Pipe()
		w := New(out)
		w.ReportTo(slog.New(slog.NewTextHandler(w, nil)))
		const kept, extra = 1 + maxQueueBytes/1024, 7 // one line is in the blocked write
		var want strings.Builder
		for i := range kept + extra {
			line := fmt.Sprintf("%1023d\n", i)
			fmt.Fprint(w, line)
			if i < kept {
				want.WriteString(line)
			}
			synctest.Wait()
		}
		w.Flush() // times out
		if n := w.Dropped(); n != extra {
			t.Errorf("%d lines dropped, want %d", n, extra)
		}

		go func() {
			w.Flush()
			out.Close()
		}()
		got, err := io.ReadAll(reader)
		report, inOrder := strings.CutPrefix(string(got), want.String())
		if err != nil || !inOrder || strings.Count(report, "\n") != 1 || !strings.HasSuffix(report, "count=7\n") {
			t.Errorf("the kept lines come first: %t, then %.200q, %v", inOrder, report, err)
		}
	})
}

func TestFailedWritesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, out := io.Pipe()
		reader.Close()
		w := New(out)
		log := slog.New(slog.NewTextHandler(w, nil))
		w.ReportTo(log)
		log.Info("one")
		log.Info("two")
		w.Flush()
		if w.Dropped() != 2 {
			t.Errorf("%d lines dropped, want 2", w.Dropped())
		}
	})
}
