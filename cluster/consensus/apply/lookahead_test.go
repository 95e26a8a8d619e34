package apply

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestEntriesDecodedAhead applies large and small entries, up to one that cannot be decoded. Some
// of them replace entries of an earlier term whose decoding had already started.
func TestEntriesDecodedAhead(t *testing.T) {
	entry := func(index, term uint64, size int) *raft.Log {
		c := submitCommand("")
		c.GetSubmit().Tasks[0].Payload = bytes.Repeat([]byte{byte(16*term + index)}, size)
		return entryLog(t, index, term, fsm.Entry{Level: 1, Term: term, Now: 1, Commands: []*fsmpb.Command{c}})
	}
	var lost, logs []*raft.Log
	sizes := []int{largeEntryBytes, largeEntryBytes, 1, largeEntryBytes, 1, 1, largeEntryBytes, largeEntryBytes, largeEntryBytes, largeEntryBytes}
	for i, size := range sizes {
		lost, logs = append(lost, entry(uint64(i+1), 1, largeEntryBytes)), append(logs, entry(uint64(i+1), 2, size))
	}
	logs[8].Data = logs[8].Data[:largeEntryBytes]
	a, _, faults := newTestApplier()
	a.DecodeAhead(logs[:1])
	a.DecodeAhead(lost[1:])
	if len(a.lookahead.pending) != maxLookaheadEntries {
		t.Errorf("%d entries are decoded ahead", len(a.lookahead.pending))
	}
	for i, answer := range a.ApplyBatch(logs) {
		task, _ := a.State.Unguarded().Task(uint64(i + 1))
		if done, ok := answer.(*fsm.Applied); ok != (i < 8) || ok != (task != nil) {
			t.Errorf("entry %d has the answer %v", i+1, answer)
		} else if ok && (done.Index != logs[i].Index || !bytes.Equal(task.Payload, bytes.Repeat([]byte{byte(33 + i)}, sizes[i]))) {
			t.Errorf("entry %d has made another task", i+1)
		}
	}
	if len(*faults) != 1 || a.Index() != 8 {
		t.Errorf("at entry %d with the faults %v", a.Index(), *faults)
	}
}
