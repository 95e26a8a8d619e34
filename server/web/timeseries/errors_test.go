package timeseries

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
)

// TestErrorsSurviveARestart also checks that failures that the master replays are not counted
// twice.
func TestErrorsSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	key := ErrorKey{"mail", "send", "mailbox # is full"}
	began := time.Unix(hourStart(3*time.Hour), 0)
	fail := func(h *Store, task uint64, after time.Duration, worker string) {
		h.RecordFailure(key, cluster.Failure{Task: task, At: began.Add(after).UnixNano(), Worker: worker, Count: 2})
	}
	h := openLoaded(t, dir)
	fail(h, 1, 0, "w1")
	fail(h, 2, time.Minute, "w1")
	h.Close()
	h = openLoaded(t, dir)
	defer h.Close()
	fail(h, 2, time.Minute, "w1")
	fail(h, 3, 2*time.Hour, "w2")
	e := h.Errors()[0]
	got := fmt.Sprint(e.Count, e.First.Sub(began), e.Example, e.Workers, len(e.Minutes), e.Hours[0].N, e.Hours[1].N)
	if want := "6 0s 3 [w1 w2] 1 4 2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSingleErrorsDoNotDisplaceOthers(t *testing.T) {
	h := openLoaded(t, "")
	h.RecordFailure(ErrorKey{Title: "often"}, cluster.Failure{At: time.Now().Add(-time.Hour).UnixNano(), Count: 30})
	for i := range 2 * MaxErrors {
		h.RecordFailure(ErrorKey{Title: fmt.Sprint(i)}, cluster.Failure{At: time.Now().UnixNano(), Count: 1})
	}
	if all := h.Errors(); len(all) != MaxErrors || !slices.ContainsFunc(all, func(e Error) bool { return e.Title == "often" }) {
		t.Errorf("%d errors are kept, want %d with the frequent one", len(all), MaxErrors)
	}
}

// TestOldest checks that the first coarse step, which starts before the master did, does not count.
func TestOldest(t *testing.T) {
	h := openLoaded(t, t.TempDir())
	defer h.Close()
	first := hourStart(time.Hour) + 590
	for at := first; at < first+200; at += 5 {
		h.Put(newTestStep(at, 1))
	}
	if got := h.Oldest(); got != first {
		t.Errorf("the history begins %d s after its first step", got-first)
	}
}

func TestQuantile(t *testing.T) {
	h := Histogram{4: 90, 11: 10} // 8 to 16 ms, and 1 to 2 s
	if median, high := h.Quantile(0.5), h.Quantile(0.95); median < 8e6 || median > 16e6 || high < 1024e6 || high > 2048e6 {
		t.Errorf("the median is %v and the 95th percentile %v", median, high)
	}
}

func TestFailedSaveOfErrorsIsRetried(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "history")
	log := errorLog{dirty: true}
	if log.save(dir, 0) == nil {
		t.Fatal("saved into a directory that does not exist")
	}
	if err := errors.Join(os.Mkdir(dir, 0o700), log.save(dir, 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, errorsFile)); err != nil {
		t.Error(err)
	}
}
