package record

import (
	"reflect"
	"testing"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// unhashedFields lists the fields that TestHashCoversEveryField skips. Most can be derived from
// hashed fields: for example, the worker of an attempt follows from the session or the ended
// attempt. A pointer field is covered through the fields that it points to.
var unhashedFields = map[string]bool{
	"Options": true, "Attempt": true, "ResultFields": true, "Extras": true, "Ended": true,
	"Attempt.Worker": true, "Attempt.Boot": true,
	"Ended.Worker": true, "Ended.Boot": true, "Ended.Error": true, "Ended.StartedAt": true,
	"Extras.Broadcast": true, "Extras.Target": true,
	"Extras.Require": true, // hashed as the pool name
	"Extras.Needs":   true, // hashed as the pool name
	"Extras.Trace":   true, // affects no decision
	"Extras.Steps":   true, // see TestHashCoversSteps
	// These options decide which sessions get the task, but are derived from its steps and blobs.
	"Options.HasSteps": true,
	"Options.HasBlobs": true,
	// Only the archive's copy of a task has this option.
	"Options.ArchiveLimit": true,
	// The settings of a broadcast determine its counters, which are hashed.
	"Broadcast.Selector": true, "Broadcast.Require": true, "Broadcast.Patience": true, "Broadcast.Late": true,
}

// TestHashCoversEveryField checks that changing any field of a task changes its hash (C1).
func TestHashCoversEveryField(t *testing.T) {
	record := func() *Task {
		return &Task{
			ID: 7, State: Running, Options: &Options{}, Attempt: &Attempt{Fence: 3}, ResultFields: &ResultFields{Result: []byte("r")},
			Extras: &TaskExtras{RareExtras: &RareExtras{Batch: 5, TimeLimit: 1, Broadcast: &Broadcast{Until: 1}, Target: &Target{Broadcast: 1}, Steps: new(Steps)}}, Ended: []EndedAttempt{{Fence: 2}},
		}
	}
	base := freshHash(record())
	each := func(prefix string, of func(*Task) any) {
		v := reflect.TypeOf(of(record())).Elem()
		for i := range v.NumField() {
			name := v.Field(i).Name
			if unhashedFields[prefix+name] || !v.Field(i).IsExported() {
				continue
			}
			task := record()
			switch f := reflect.ValueOf(of(task)).Elem().Field(i); f.Kind() {
			case reflect.String:
				f.SetString("x")
			case reflect.Slice:
				if v.Field(i).Type == reflect.TypeFor[[]byte]() {
					f.SetBytes([]byte("12345678 9"))
				} else {
					f.Set(reflect.MakeSlice(v.Field(i).Type, 1, 1))
				}
			case reflect.Bool:
				f.SetBool(true)
			case reflect.Int32, reflect.Int64:
				f.SetInt(77)
			case reflect.Uint8, reflect.Uint32, reflect.Uint64:
				f.SetUint(77)
			case reflect.Pointer:
				f.Set(reflect.New(f.Type().Elem()))
			default:
				t.Fatalf("field %s%s of kind %s: hash it, or say why not", prefix, name, f.Kind())
			}
			if freshHash(task) == base {
				t.Errorf("another %s%s has the same hash", prefix, name)
			}
		}
	}
	each("", func(t *Task) any { return t })
	each("Options.", func(t *Task) any { return t.Options })
	each("Attempt.", func(t *Task) any { return t.Attempt })
	each("ResultFields.", func(t *Task) any { return t.ResultFields })
	each("Ended.", func(t *Task) any { return &t.Ended[0] })
	each("Extras.", func(t *Task) any { return t.Extras })
	each("Extras.", func(t *Task) any { return t.Extras.RareExtras })
	each("Broadcast.", func(t *Task) any { return t.Extras.Broadcast })
	each("Target.", func(t *Task) any { return t.Extras.Target })
}

// TestHashCoversSteps checks that changing any field of a recorded step or of an open wait changes
// the task's hash.
func TestHashCoversSteps(t *testing.T) {
	record := func(done Step, wait Wait) base.Hash {
		s := &Steps{Parked: true}
		done.LastFence++
		wait.Fence++
		s.AddWaits([]*Wait{&wait})
		s.Add(done)
		task := &Task{ID: 7, Options: &Options{}, Attempt: &NoAttempt, ResultFields: &NoResultFields, Extras: &TaskExtras{RareExtras: &RareExtras{Steps: s}}}
		return freshHash(task)
	}
	base := record(Step{}, Wait{})
	change := func(f reflect.Value) {
		switch f.Kind() {
		case reflect.String:
			f.SetString("x")
		case reflect.Slice:
			f.SetBytes([]byte("x"))
		case reflect.Int64:
			f.SetInt(77)
		case reflect.Bool:
			f.SetBool(true)
		case reflect.Pointer:
			f.Set(reflect.ValueOf(&Wait{Fence: 1}))
		default:
			f.SetUint(77)
		}
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Step]()) {
		var s Step
		if field.Anonymous {
			continue
		}
		change(reflect.ValueOf(&s).Elem().FieldByIndex(field.Index))
		if record(s, Wait{}) == base {
			t.Errorf("another Step.%s has the same hash", field.Name)
		}
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Wait]()) {
		var w Wait
		if field.Anonymous {
			continue
		}
		change(reflect.ValueOf(&w).Elem().FieldByIndex(field.Index))
		if record(Step{}, w) == base {
			t.Errorf("another Wait.%s has the same hash", field.Name)
		}
	}
}

// freshHash is Task.Hash without its cache.
func freshHash(t *Task) base.Hash {
	c := *t
	c.RehashSubmitted()
	return c.Hash()
}
