package rpc

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxBlockedKeys limits how many blocked concurrency keys a response lists for an ordered queue. A
// key is blocked if its first task has failed, so that the key's later tasks cannot start.
const maxBlockedKeys = 20

// parseOrdering validates a queue's ordered setting and converts it to its log form. The API's enum
// values are one higher than the log's, which has no unspecified value.
func (v *violations) parseOrdering(field string, o *taskraftv1.Ordering) *uint32 {
	if o == nil {
		return nil
	}
	if *o < 0 || *o > taskraftv1.Ordering_ORDERING_STRICT {
		v.add(field, "unknown value %d, want ORDERING_OFF, ORDERING_ON or ORDERING_STRICT", *o)
	}
	return new(uint32(max(*o-1, 0)))
}

// toAPIOrdering is the inverse of parseOrdering.
func toAPIOrdering(o *uint32) *taskraftv1.Ordering {
	if o == nil {
		return nil
	}
	return new(taskraftv1.Ordering(*o + 1))
}

// toAPIBlockedKeys converts the concurrency keys of an ordered queue whose first task has failed,
// and so holds up the key's later tasks.
func toAPIBlockedKeys(in []fsm.BlockedKey) (out []*taskraftv1.BlockedKey) {
	for _, k := range in {
		out = append(out, &taskraftv1.BlockedKey{
			Key: k.Key, Task: k.First.ID, State: taskraftv1.TaskState(k.First.State), Failures: k.First.Failures,
			SubmitTime: toTimestamp(k.First.SubmittedAt), Behind: uint64(k.Behind),
		})
	}
	return out
}
