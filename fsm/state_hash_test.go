package fsm

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// One different outcome changes every later hash, even if the states are otherwise equal.
func TestHashReflectsEarlierOutcomes(t *testing.T) {
	run := func(missed bool) *Machine {
		w := newTestMachine(t)
		w.apply(submitCmd(&fsmpb.TaskSpec{Queue: "a"}))
		if missed {
			w.apply(cancelCmd("", 9))
		} else {
			w.apply(cancelCmd("", 9, 9))
		}
		w.apply(tickCmd())
		return w.m
	}
	first := run(true)
	again := run(true)
	other := run(false)
	if first.Hash() != again.Hash() {
		t.Error("the same log gave two hashes")
	}
	if first.Hash() == other.Hash() {
		t.Error("another outcome left no trace")
	}
}

// A snapshot with valid checksums is rejected if one of its tasks has changed (C3).
func TestRestoreVerifiesHashSum(t *testing.T) {
	w := newTestMachine(t)
	w.apply(submitCmd(&fsmpb.TaskSpec{Payload: []byte("as it was")}))
	changed := *w.task(1)
	changed.Payload = []byte("AS IT WAS")
	w.m.tasks.Set(1, &changed)
	s := w.m.Snapshot()
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	if _, err := Restore(&b); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "hash") {
		t.Errorf("restored: %v", err)
	}
}

// uncachedHash is like Task.Hash, but recomputes the cached part.
func uncachedHash(t *Task) base.Hash {
	c := *t
	c.RehashSubmitted()
	return c.Hash()
}
