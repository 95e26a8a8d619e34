package rpc

import (
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// parseOnExisting validates and converts the options that decide what a submit does to an existing
// task with the same unique key. The other fields of out must already be set.
func (v *violations) parseOnExisting(in *taskraftv1.TaskSpec, out *fsmpb.TaskSpec) {
	on := in.GetOnExisting()
	out.Replace = on == taskraftv1.OnExisting_ON_EXISTING_REPLACE
	switch {
	case on < 0 || on > taskraftv1.OnExisting_ON_EXISTING_REPLACE:
		v.add("on_existing", "unknown value %d, want ON_EXISTING_KEEP or ON_EXISTING_REPLACE", on)
	case on != 0 && out.UniqueKey == "":
		v.add("on_existing", "given without a unique_key")
	case out.Replace && len(out.After)+len(out.AfterItems) > 0:
		v.add("on_existing", "a task that replaces another cannot have dependencies, which could be waiting for the replaced task")
	case out.Replace && in.GetBroadcast() != nil:
		v.add("on_existing", "a broadcast cannot replace another task")
	}
	if in.GetAtLatest() == nil {
		return
	}
	out.AtLatest = v.duration("at_latest", in.GetAtLatest(), tasklimit.MinAtLatest, tasklimit.MaxAtLatest)
	switch {
	case !out.Replace:
		v.add("at_latest", "given without on_existing REPLACE")
	case out.AtLatest != 0 && out.AtLatest < out.Delay:
		v.add("at_latest", "got %v, want at least the delay %v", time.Duration(out.AtLatest), time.Duration(out.Delay))
	case out.AtLatest != 0 && out.RunAt > time.Now().Add(time.Duration(out.AtLatest)).UnixNano():
		v.add("at_latest", "got %v, and run_at is later than that", time.Duration(out.AtLatest))
	}
}

// forbidReplace adds a violation with message if spec asks to replace an existing task.
func (v *violations) forbidReplace(field string, spec *taskraftv1.TaskSpec, message string) {
	if spec.GetOnExisting() == taskraftv1.OnExisting_ON_EXISTING_REPLACE {
		v.add(field, "%s", message)
	}
}

// replaceAcrossQueuesError returns the error for a task, at index in its call, that cannot replace
// the task id because that task is in another queue. An id of 0 stands for an earlier task of the
// same call.
func replaceAcrossQueuesError(index int, id uint64, queue string) error {
	item := strconv.Itoa(index)
	meta := map[string]string{"item": item, "queue": queue}
	holder := "an earlier task in the call"
	if id != 0 {
		meta["id"] = strconv.FormatUint(id, 10)
		holder = "task " + meta["id"]
	}
	field := "tasks[" + item + "].queue"
	msg := field + ": " + holder + " has the same unique key in a queue other than " + queue + ", and a submit cannot move a task between queues"
	return statusError(outcomeStatuses[fsm.UniqueKeyTaken].code, reason.UniqueKeyTaken, msg, meta,
		&errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: field, Description: msg}}})
}
