package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/schedulecmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// messageFiller sets every field of a message, with distinct values where the type allows.
type messageFiller struct{ n int }

func (f *messageFiller) fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		f.n++
		switch {
		case field.Message() != nil && field.Message().FullName() == "taskraft.v1.TaskSpec" && depth == 0:
			// a follow-up has no follow-ups of its own
		case field.IsMap():
			m.Mutable(field).Map().Set(protoreflect.ValueOf(fmt.Sprint("k", f.n)).MapKey(), f.scalar(field.MapValue()))
		case field.IsList() && field.Message() != nil:
			f.fill(m.Mutable(field).List().AppendMutable().Message(), depth-1)
		case field.IsList():
			m.Mutable(field).List().Append(f.scalar(field))
		case field.Message() != nil:
			next := depth
			if field.Message().FullName() == "taskraft.v1.TaskSpec" {
				next--
			}
			f.fill(m.Mutable(field).Message(), next)
		default:
			m.Set(field, f.scalar(field))
		}
	}
}

func (f *messageFiller) scalar(field protoreflect.FieldDescriptor) protoreflect.Value {
	switch field.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(2)
	case protoreflect.StringKind:
		if field.Name() == "traceparent" {
			return protoreflect.ValueOfString(fmt.Sprintf("00-%032d-0123456789abcdef-01", f.n))
		}
		return protoreflect.ValueOfString(fmt.Sprint("text", f.n))
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes(fmt.Append(nil, "bytes", f.n))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(0.5)
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(int32(f.n))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(int64(f.n))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(f.n))
	}
	return protoreflect.ValueOfUint64(uint64(f.n))
}

// unprintedFields returns the paths of the fields of root that have no effect on the result of
// print.
func unprintedFields(root proto.Message, print func(proto.Message) string) []string {
	fullOutput := print(root)
	var out []string
	var walk func(path string, at func(proto.Message) protoreflect.Message)
	walk = func(path string, at func(proto.Message) protoreflect.Message) {
		m := at(root)
		m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			name := path + string(field.Name())
			without := proto.Clone(root)
			at(without).Clear(field)
			if print(without) == fullOutput {
				out = append(out, name)
				return true
			}
			switch {
			case field.Message() == nil || field.IsMap() || strings.HasPrefix(string(field.Message().FullName()), "google."):
			case field.IsList():
				walk(name+".", func(r proto.Message) protoreflect.Message { return at(r).Mutable(field).List().Get(0).Message() })
			default:
				walk(name+".", func(r proto.Message) protoreflect.Message { return at(r).Mutable(field).Message() })
			}
			return true
		})
	}
	walk("", func(m proto.Message) protoreflect.Message { return m.ProtoReflect() })
	return out
}

// The get commands show every field of a task or a schedule. A new API field fails this test until
// it is shown, or is listed below with the reason why it is not.
func TestGetShowsEveryField(t *testing.T) {
	elsewhere := map[string]string{
		"input_digest":   "only assignments have it",
		"bundle":         "a faster way for workers to read result_blob",
		"bundle_offset":  "belongs to bundle",
		"after_items":    "the masters turn it into after",
		"eligible_time":  "shown while the task is SCHEDULED",
		"spec.retain":    "shown unless kept_until takes its place",
		"follows_batch":  "a task that follows a task follows no batch",
		"follows":        "a child task follows its caller",
		"summary":        "only lists have it; get shows the payload",
		"parked_for":     "the first of waits",
		"archived":       "payload_removed implies it",
		"owner":          "shown unless it was removed",
		"history":        "schedule history shows it",
		"active_runs":    "schedule history shows them",
		"skipped":        "the last run is a task",
		"skipped_count":  "the last run is a task",
		"revision":       "a digest that only workers compare",
		"submitted_by":   "the masters do not store it",
		"not_stopped":    "the attempt's error reports it",
		"progress.task":  "the task itself",
		"progress.fence": "its attempt",
		"progress.time":  "a moment ago",
		// A workflow's timeline shows these fields where they apply. See the tests in
		// taskcmd/step_view_test.go.
		"ended.fence":           "of an attempt that went wrong",
		"ended.worker_id":       "of an attempt that went wrong",
		"steps.time":            "as a duration",
		"steps.task":            "of a call",
		"steps.omitted":         "of a call",
		"steps.index":           "of a signal",
		"steps.sender":          "of a signal",
		"steps.unreceived":      "of a signal",
		"steps.passes_on":       "a signal that has passed on names its successor",
		"steps.answered":        "of a signal",
		"ended.progress":        "shown as the last progress unless the task is running again",
		"steps.outcome":         "the signal's answer or rejection is a step of its own",
		"steps.outcome_binding": "only a replay needs it",
	}
	for name, tt := range map[string]struct {
		root  proto.Message
		print func(io.Writer, proto.Message) error
	}{
		"task": {new(taskraftv1.Task), func(w io.Writer, m proto.Message) error { return taskview.DescribeTask(w, m.(*taskraftv1.Task)) }},
		"schedule": {new(taskraftv1.Schedule), func(w io.Writer, m proto.Message) error {
			return schedulecmd.DescribeSchedule(w, m.(*taskraftv1.Schedule))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			new(messageFiller).fill(tt.root.ProtoReflect(), 2)
			print := func(m proto.Message) string {
				var b strings.Builder
				if err := tt.print(&b, m); err != nil {
					t.Fatal(err)
				}
				return b.String()
			}
			for _, path := range unprintedFields(tt.root, print) {
				if elsewhere[path] == "" && elsewhere[path[strings.LastIndexByte(path, '.')+1:]] == "" {
					t.Errorf("%s get does not show %s", name, path)
				}
			}
		})
	}
}

// Fields that TestGetShowsEveryField exempts are shown when no other field takes their place.
func TestGetShowsTheOtherFields(t *testing.T) {
	for want, task := range map[string]*taskraftv1.Task{
		"not before  2026-01-31": {State: taskraftv1.TaskState_SCHEDULED, EligibleTime: timestamppb.New(time.Date(2026, 1, 31, 12, 0, 0, 0, time.Local))},
		"batch 12":               {FollowsBatch: 12},
		"archived":               {Archived: true},
		"5m0s after its submit":  {Spec: &taskraftv1.TaskSpec{Start: &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(5 * time.Minute)}}},
	} {
		var b strings.Builder
		if err := taskview.DescribeTask(&b, task); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("%v: got\n%s, want %q", err, b.String(), want)
		}
	}
}
