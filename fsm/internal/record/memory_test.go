package record

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// uncountedFields lists the fields of a task that HeapBytes leaves out, with the reasons.
var uncountedFields = map[string]string{
	"Options":    "tasks share their options",
	"Attempt":    "a task with an attempt is not packed",
	"Broadcast":  "a broadcast is not packed",
	"Target":     "a broadcast's target is not packed",
	"Ends":       "bytesPerRecordedStep includes the wait, whose names are short",
	"Bundle":     "a short reference, which bytesPerRecordedStep includes",
	"Handler":    "it has only short texts",
	"OnSuccess.": "proto.Size counts every field of a callback, and Payload stands for them",
	"FollowUp.":  "proto.Size counts every field of a callback, and Payload stands for them",
	"OnDead.":    "proto.Size counts every field of a callback, and Payload stands for them",
}

// growableFields returns the paths of the strings and slices that a value of this type can hold.
func growableFields(t reflect.Type, path []string) (paths [][]string) {
	switch t.Kind() {
	case reflect.String:
		return [][]string{path}
	case reflect.Pointer:
		return growableFields(t.Elem(), path)
	case reflect.Slice:
		if inner := growableFields(t.Elem(), path); len(inner) > 0 {
			return inner
		}
		return [][]string{path}
	case reflect.Struct:
		for f := range t.Fields() {
			isInsideCallback := len(path) > 0 && uncountedFields[path[len(path)-1]+"."] != ""
			if f.IsExported() && uncountedFields[f.Name] == "" && (!isInsideCallback || f.Name == "Payload") {
				paths = append(paths, growableFields(f.Type, append(slices.Clip(path), f.Name))...)
			}
		}
	}
	return paths
}

// grow gives the field at a path a length, and gives the lists on the way to it a few elements.
func grow(v reflect.Value, path []string, length int, random *rand.Rand) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(fmt.Sprint(random.Uint64()) + strings.Repeat("x", length))
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		grow(v.Elem(), path, length, random)
	case reflect.Slice:
		count := length
		if len(growableFields(v.Type().Elem(), nil)) > 0 {
			count = 1 + random.IntN(8)
		}
		v.Set(reflect.MakeSlice(v.Type(), count, count))
		for i := range count {
			grow(v.Index(i), path, length, random)
		}
	case reflect.Struct:
		for _, name := range []string{"Fence", "N", "Limit", "Parent"} { // without these, a struct counts as empty or as old
			if field := v.FieldByName(name); field.IsValid() {
				setNonZero(field)
			}
		}
		if len(path) > 0 {
			grow(v.FieldByName(path[0]), path[1:], length, random)
		}
	}
}

func liveHeapBytes() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// TestHeapBytesCountsEachField fills each field in turn, and compares the estimate with the memory of
// decoded copies. It fails for a new field that can grow, until HeapBytes counts that field.
func TestHeapBytesCountsEachField(t *testing.T) {
	const copies = 64
	random := rand.New(rand.NewPCG(1, 2))
	for _, path := range growableFields(reflect.TypeFor[Task](), nil) {
		task := &Task{ID: 1, State: Ready, Options: new(Options), Attempt: &NoAttempt, ResultFields: new(ResultFields)}
		if path[0] == "Extras" {
			task.EditExtras()
		}
		length := 2000 + random.IntN(2000)
		grow(reflect.ValueOf(task).Elem().FieldByName(path[0]), path[1:], length, random)
		var w packed.HeadWriter
		new(Packer).AppendHead(&w, task)

		decoded := make([]*Task, copies)
		before := liveHeapBytes()
		for i := range decoded {
			decoded[i] = new(Unpacker).Unpack(task.ID, w.Buf, slices.Clone(task.Payload), nil)
		}
		measured := (liveHeapBytes() - before) / copies
		name := strings.Join(path, ".")
		if decoded[0] == nil || measured < length {
			t.Errorf("%s: the test has not filled the field", name)
		} else if estimate := decoded[0].HeapBytes(); estimate < measured*2/3 || estimate > measured*3/2 {
			t.Errorf("%s: the estimate is %d bytes, and the heap has %d", name, estimate, measured)
		}
		runtime.KeepAlive(decoded)
		runtime.KeepAlive(task)
		runtime.KeepAlive(w)
	}
}
