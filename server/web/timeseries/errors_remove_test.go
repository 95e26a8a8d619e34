package timeseries

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
)

func TestDeletedTaskErrorIsRemovedFromFile(t *testing.T) {
	var h Store
	dir := t.TempDir()
	for task, title := range []string{"secret", "timeout"} {
		h.RecordFailure(ErrorKey{Title: title}, cluster.Failure{Task: uint64(task + 1), At: time.Now().UnixNano(), Count: 1})
	}
	for range 2 {
		if err := h.errors.save(dir, time.Hour); err != nil {
			t.Fatal(err)
		}
		h.RemoveErrors(func(task uint64, _ string) bool { return task == 1 })
	}
	var saved errorLog
	saved.load(dir)
	if got := saved.list(); len(got) != 1 || got[0].Title != "timeout" {
		t.Errorf("the file has %+v", got)
	}
}
