package fsm

import (
	"reflect"
	"testing"
)

// fill gives v a value that is not zero.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				fill(field)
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

// TestPackingKeepsEachField sets one field after the other. A new field of a task fails here until it
// is packed, or one of extras until isOrdinary knows it.
func TestPackingKeepsEachField(t *testing.T) {
	for _, part := range []func(*Task) any{
		func(x *Task) any { return x },
		func(x *Task) any { return x.Options },
		func(x *Task) any { return x.editResultFields() },
		func(x *Task) any { return x.editExtras() },
	} {
		for f := range reflect.TypeOf(part(&Task{Options: new(Options), ResultFields: &noResultFields})).Elem().Fields() {
			if !f.IsExported() || f.Anonymous || f.Name == "Extras" {
				continue
			}
			task := &Task{ID: 1, State: Ready, Options: new(Options), Attempt: &noAttempt, ResultFields: &noResultFields}
			field := reflect.ValueOf(part(task)).Elem().FieldByIndex(f.Index)
			switch f.Name {
			case "OnSuccess", "OnDead", "Broadcast", "Target", "Steps", "Deferral": // as a snapshot has them
				if f.Type.Kind() == reflect.Pointer {
					field.Set(reflect.New(f.Type.Elem()))
				} else {
					field.Set(reflect.MakeSlice(f.Type, 1, 1))
				}
				if task.Extras.isOrdinary() {
					t.Errorf("extras with %s are taken for ordinary", f.Name)
				}
				continue
			}
			fill(field)
			m := New()
			m.tasks.Set(task.ID, task)
			packAll(m)
			if got, _ := m.tasks.Get(task.ID); got == task || !reflect.DeepEqual(reflect.ValueOf(part(got)).Elem().FieldByIndex(f.Index).Interface(), field.Interface()) {
				t.Errorf("%s is not packed", f.Name)
			}
		}
	}
}
