package fsm

import (
	"reflect"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestEveryOptionIsSubmitted(t *testing.T) {
	for field := range reflect.TypeFor[Options]().Fields() {
		o := Options{Queue: "q", Timeout: 1, MaxAttempts: 1}
		switch v := reflect.ValueOf(&o).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.String:
			v.SetString("x")
		default:
			v.Set(reflect.ValueOf(7).Convert(v.Type()))
		}
		if o.HasSteps || o.HasBlobs || o.Defaults != 0 { // derived from the rest of the task or spec
			continue
		}
		if o.Saga != NoSaga || o.AfterKill != 0 || o.CutOff || o.Spared { // set by state transitions
			continue
		}
		if o.ArchiveLimit != 0 { // set only on archived tasks
			continue
		}
		var spec fsmpb.TaskSpec
		o.Describe(&spec)
		if got := New().resolveOptions(&spec, &queueRecord{name: spec.Queue, settings: new(fsmpb.QueueSettings)}, o.Maker); got != o && !o.QueueRetain {
			t.Errorf("%s is not taken from a spec, or not shown in one", field.Name)
		}
	}
}
