package submitcmd

import (
	"errors"
	"fmt"
	"io"
	"iter"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/client/taskjson"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/input/records"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const submitHelp = "taskraft submit"

// errNoTask: the input is empty. A batch may be.
var errNoTask = errors.New("the input contains no task")

// Location is where a file describes something.
type Location struct {
	File string
	Line int // 0: not known
}

func (p Location) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d", p.File, p.Line)
}

// WrapError adds the place to what is wrong there. Package records may know a better line.
func (p Location) WrapError(err error) error {
	if bad, ok := errors.AsType[*records.Error](err); ok {
		p.Line, err = bad.Line, bad.Err
	}
	return fmt.Errorf("%s: %w", p, err)
}

// UsageError ends the command because of what is wrong there. help is the command that tells the keys.
func (p Location) UsageError(err error, help string) error {
	try := help + " --help"
	if _, isSyntaxError := errors.AsType[*records.Error](err); isSyntaxError || errors.Is(err, records.ErrEmpty) {
		try = "" // no key is wrong
	}
	return exit.With(exit.Usage, try, "%w", p.WrapError(err))
}

// fileTask is a task of a file.
type fileTask struct {
	client.Task
	spec     *taskraftv1.TaskSpec // as in the file, without the flags
	location Location
	warnings []string // about values that can be read in two ways
}

// taskRecordOptions say how tasks are written in tables, besides the keys that every form has.
var taskRecordOptions = RecordOptions("tasks")

// RecordOptions are those for tasks in a list under a key, with more keys of their own.
func RecordOptions(list string, more ...string) records.Options {
	o := records.Options{List: list, Keys: append(more, "argv", "text", "json"), Objects: []string{"payload", "argv", "json", "task"}}
	for _, key := range []string{"payload", "text", "json", "cmd", "argv"} {
		o.Exact = append(o.Exact, key, "task."+key) // a schedule has its task under a key
	}
	o.Texts, o.Values = []string{"text", "argv", "selector"}, []string{"payload", "json"}
	fields := new(taskraftv1.TaskSpec).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		o.Keys = append(o.Keys, string(f.Name()))
		if f.Kind() == protoreflect.StringKind || f.IsMap() && f.MapValue().Kind() == protoreflect.StringKind {
			o.Texts = append(o.Texts, string(f.Name()), f.JSONName())
		}
		scalar := f.Kind() != protoreflect.MessageKind || f.Message().ParentFile().Package() == "google.protobuf" // a duration, a time
		if f.IsList() || f.IsMap() || !scalar {
			o.Objects = append(o.Objects, string(f.Name()))
		}
	}
	return o
}

// readTasks reads the tasks of a file one by one. What a task leaves open it takes from base. It ends
// after the first error, which names the place.
func readTasks(in io.Reader, file string, base client.Task) iter.Seq2[fileTask, error] {
	return func(yield func(fileTask, error) bool) {
		o := taskRecordOptions
		o.Name = file
		for r, err := range records.Read(in, o) {
			t := fileTask{location: Location{file, r.Line}}
			switch {
			case errors.Is(err, records.ErrEmpty):
				err = errNoTask
			case err == nil:
				if t.spec, t.warnings, err = taskjson.Parse(r.Data); err == nil {
					t.Task, t.warnings = taskjson.Overlay(base, t.spec), append(t.warnings, r.Doubts...)
				}
			}
			if err != nil {
				err = t.location.UsageError(err, submitHelp)
			}
			if !yield(t, err) || err != nil {
				return
			}
		}
	}
}
