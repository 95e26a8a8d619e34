package logcodec

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// TestFieldLevelsMatchReleases sets each field of the log separately, everywhere that it can occur.
// A released level must allow the field if and only if that release knows it.
func TestFieldLevelsMatchReleases(t *testing.T) {
	for level := uint16(1); level <= feature.Newest; level++ {
		text, err := os.ReadFile(fmt.Sprintf("../../testdata/v%d/fields.txt", level))
		if err != nil && level == feature.Newest {
			return // the newest level is not released yet
		} else if err != nil {
			t.Fatal(err)
		}
		known, c := strings.Fields(string(text)), new(fsmpb.Command)
		var try func(m protoreflect.Message, path []string)
		try = func(m protoreflect.Message, path []string) {
			for i := range m.Descriptor().Fields().Len() {
				f := m.Descriptor().Fields().Get(i)
				name := string(f.Parent().Name() + "." + f.Name())
				inside := setArbitraryValue(m, f)
				switch _, exceeds := Exceeds(c, level); {
				case exceeds == slices.Contains(known, name):
					t.Errorf("%s in %v exceeds level %d: %t; begin the comment behind it in log.proto with feature.NAME (C5)", name, path, level, exceeds)
				case !exceeds && inside != nil && !slices.Contains(path, name):
					try(inside, append(path, name))
				}
				m.Clear(f)
			}
		}
		try(c.ProtoReflect(), nil)
	}
}

// setArbitraryValue sets a field to an arbitrary value. It returns the new value if that is a
// message, and nil otherwise.
func setArbitraryValue(m protoreflect.Message, f protoreflect.FieldDescriptor) protoreflect.Message {
	switch {
	case f.IsMap():
		entries := m.Mutable(f).Map()
		entries.Set(f.MapKey().Default().MapKey(), entries.NewValue())
	case f.IsList() && f.Message() != nil:
		return m.Mutable(f).List().AppendMutable().Message()
	case f.IsList():
		list := m.Mutable(f).List()
		list.Append(list.NewElement())
	case f.Message() != nil:
		return m.Mutable(f).Message()
	default:
		for _, v := range []any{true, "x", []byte("x"), int32(1), int64(1), uint32(1), uint64(1)} {
			if fmt.Sprintf("%T", v) == fmt.Sprintf("%T", f.Default().Interface()) {
				m.Set(f, protoreflect.ValueOf(v))
			}
		}
	}
	return nil
}

func TestNewValuesInOldFieldsExceedLevel(t *testing.T) {
	for what, c := range map[string]*fsmpb.Command{
		"ordered":                  {Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Unset: []uint32{1, 30, 19}}}},
		"the overlap policy queue": {Kind: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{Overlap: uint32(OverlapQueue)}}},
		"the role signal":          {Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Rights: []string{"read", "signal:mail"}}}},
		"this kind of wait":        {Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Items: []*fsmpb.Failure{{Park: &fsmpb.Park{Kind: uint32(record.StepBackoff)}}}}}},
	} {
		if got, exceeds := Exceeds(c, 3); !exceeds || got != (Requirement{what, 4}) {
			t.Errorf("%s at level 3: got %+v, %t", what, got, exceeds)
		}
	}
}

func BenchmarkExceeds(b *testing.B) {
	c := submitCmd(slices.Repeat([]*fsmpb.TaskSpec{{Queue: "bench", Kind: "noop", Payload: make([]byte, 256)}}, 500)...)
	for b.Loop() {
		Exceeds(c, feature.Newest-1)
	}
}
