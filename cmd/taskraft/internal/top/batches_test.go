package top

import (
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
)

func TestPositionTellsOfMoreBatches(t *testing.T) {
	master, err := tasktest.Open(tasktest.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer master.Close()
	c := master.Client()
	for _, step := range []struct {
		submit int
		want   string
	}{{maxBatches, "1 of 200"}, {1, "1 of 200+"}} {
		for range step.submit {
			if _, err := c.SubmitBatch(t.Context(), client.Batch{Tasks: []client.Task{{Kind: "send"}}}); err != nil {
				t.Fatal(err)
			}
		}
		m := New(t.Context(), nil)
		m.page, m.snapshot = batchesPage, new(Snapshot)
		if err := m.snapshot.readBatches(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		if got := m.positionText(); got != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
	}
}
