package apply

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// compensateDetail is the detail of a retried event if a cancellation has restarted a dead saga.
// Package timeline recognizes this text.
const compensateDetail = "cancelled, to run its compensations"

// describeHold describes the hold that a task's handler has requested with its snooze, or returns
// "" if there is none.
func describeHold(t *fsm.Task, c *fsmpb.Fail) string {
	i := slices.IndexFunc(c.GetItems(), func(f *fsmpb.Failure) bool { return f.GetHold() != 0 && f.GetTask() == t.ID })
	if i < 0 || t.Target() != nil {
		return ""
	}
	report := c.GetItems()[i]
	if report.GetRetryAfter() <= 0 {
		return ""
	}
	scope := "the queue"
	if fsm.HoldScope(report.GetHold()) == fsm.HoldKey && t.ConcurrencyKey() != "" {
		scope = "its concurrency key"
	}
	return fmt.Sprintf("asked to hold %s for %v", scope, time.Duration(min(report.GetRetryAfter(), fsm.MaxHold)))
}

// describeSetting formats a field of fsmpb.QueueSettings as NAME=VALUE. A map has only its name,
// because its keys are users' data.
func describeSetting(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	if f.IsMap() {
		return string(f.Name())
	}
	value := v.Interface()
	switch {
	case f.Message() != nil:
		if rate, ok := v.Message().Interface().(*fsmpb.RateLimit); ok {
			value = describeRate(rate)
		}
	case f.Kind() == protoreflect.Int64Kind: // every setting of this type is in nanoseconds
		value = time.Duration(v.Int())
	case f.Name() == "ordered":
		value = fsm.Ordering(v.Uint())
	}
	return fmt.Sprintf("%s=%v", f.Name(), value)
}

func describeRate(r *fsmpb.RateLimit) string {
	text := fmt.Sprintf("%d/%v", r.GetTokens(), time.Duration(r.GetPeriod()))
	if r.GetBurst() > 1 {
		text += fmt.Sprint(" burst ", r.GetBurst())
	}
	return text
}
