package client

import (
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// setNonZero gives v some value other than its zero value.
func setNonZero(t *testing.T, v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1, 0)))
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	default:
		t.Fatalf("no value for a %s", v.Type())
	}
}

// TestTaskHasEveryOption compares Task with TaskSpec in task.proto, which defines a task's options.
// Every field of Task must be sent, and every option must be settable.
func TestTaskHasEveryOption(t *testing.T) {
	settable := map[protoreflect.Name]bool{"cmd": true} // Go code passes a command's arguments as the payload
	for field := range reflect.TypeFor[Task]().Fields() {
		var task Task
		setNonZero(t, reflect.ValueOf(&task).Elem().FieldByIndex(field.Index))
		sent := false
		for option := range task.Spec().ProtoReflect().Range {
			settable[option.Name()], sent = true, true
		}
		if !sent {
			t.Errorf("Task.%s sets no option", field.Name)
		}
	}
	options := new(taskraftv1.TaskSpec).ProtoReflect().Descriptor().Fields()
	for i := range options.Len() {
		if name := options.Get(i).Name(); !settable[name] {
			t.Errorf("no field of Task sets the option %s", name)
		}
	}
}
