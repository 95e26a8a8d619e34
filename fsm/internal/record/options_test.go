package record

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestEveryOptionIsKept(t *testing.T) {
	for field := range reflect.TypeFor[Options]().Fields() {
		o := Options{Queue: "q", Timeout: 1, MaxAttempts: 1}
		bare := Options{Queue: "q", Timeout: 1, MaxAttempts: 1}
		switch v := reflect.ValueOf(&o).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.String:
			v.SetString("x")
		default:
			v.Set(reflect.ValueOf(7).Convert(v.Type()))
		}
		if got := UnpackOptions(o.AppendPacked(nil)); got == nil || *got != o {
			t.Errorf("%s is lost when a task is packed", field.Name)
		}
		if o.HasSteps || o.HasBlobs { // these options are derived from the rest of the task
			continue
		}
		if o.ArchiveLimit != 0 { // no task in the replicated state has this option
			continue
		}
		task := &Task{Options: &o, Attempt: &NoAttempt, ResultFields: &NoResultFields}
		other := &Task{Options: &bare, Attempt: &NoAttempt, ResultFields: &NoResultFields}
		if task.hashStableFields()+task.HashChanging() == other.hashStableFields()+other.HashChanging() {
			t.Errorf("%s is not in the state hash", field.Name)
		}
		var e SnapshotEncoder
		var r fsmpb.TaskRecord
		e.Task(task)
		if proto.Unmarshal(e.Buf, &r) != nil || OptionsFromProto(&r, r.Queue) != o {
			t.Errorf("%s is lost in a snapshot", field.Name)
		}
	}
}
