package record

import (
	"reflect"
	"testing"

	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// setNonZero sets v, and the settable fields within it, to values other than zero.
func setNonZero(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setNonZero(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setNonZero(v.Index(0))
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				setNonZero(field)
			}
		}
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Interface, reflect.Map:
	default:
		v.Set(reflect.ValueOf(3).Convert(v.Type()))
	}
}

// TestPackingKeepsEachField sets each field in turn, and checks that it survives packing. The test
// fails for a new field of a task until that field is packed, and for a new field of the extras
// until fitsFixedLayout knows it.
func TestPackingKeepsEachField(t *testing.T) {
	for _, part := range []func(*Task) any{
		func(x *Task) any { return x },
		func(x *Task) any { return x.Options },
		func(x *Task) any { return x.EditResultFields() },
		func(x *Task) any { return x.EditExtras() },
	} {
		for f := range reflect.TypeOf(part(&Task{Options: new(Options), ResultFields: &NoResultFields})).Elem().Fields() {
			if !f.IsExported() || f.Anonymous || f.Name == "Extras" {
				continue
			}
			task := &Task{ID: 1, State: Ready, Options: new(Options), Attempt: &NoAttempt, ResultFields: &NoResultFields}
			field := reflect.ValueOf(part(task)).Elem().FieldByIndex(f.Index)
			switch f.Name {
			case "OnSuccess", "OnDead", "FollowUp", "Broadcast", "Target", "Steps", "Deferral": // these are packed in the snapshot encoding
				if f.Type.Kind() == reflect.Pointer {
					field.Set(reflect.New(f.Type.Elem()))
				} else {
					field.Set(reflect.MakeSlice(f.Type, 1, 1))
				}
				if task.Extras.fitsFixedLayout() {
					t.Errorf("extras with %s are taken for ordinary", f.Name)
				}
				continue
			}
			setNonZero(field)
			var w packed.HeadWriter
			new(Packer).AppendHead(&w, task)
			got := new(Unpacker).Unpack(task.ID, w.Buf, task.Payload, nil)
			if got == nil || task.MemorySize() == 0 || !reflect.DeepEqual(reflect.ValueOf(part(got)).Elem().FieldByIndex(f.Index).Interface(), field.Interface()) {
				t.Errorf("%s is not packed", f.Name)
			}
		}
	}
}
