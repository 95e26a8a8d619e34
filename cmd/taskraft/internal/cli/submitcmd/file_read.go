package submitcmd

import (
	"errors"
	"fmt"
	"io"
	"iter"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/internal/input/records"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const submitHelp = "taskraft submit"

// errNoTask is returned for an empty input. It is ignored for a batch, which may be empty.
var errNoTask = errors.New("the input contains no task")

// Location is a line in an input file.
type Location struct {
	File string
	Line int // 0 if unknown
}

func (p Location) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d", p.File, p.Line)
}

// WrapError prefixes err with the location. If err is a records.Error, its more precise line number
// is used.
func (p Location) WrapError(err error) error {
	if bad, ok := errors.AsType[*records.Error](err); ok {
		p.Line, err = bad.Line, bad.Err
	}
	return fmt.Errorf("%s: %w", p, err)
}

// UsageError wraps err with the location, and makes it a usage error. help is the command whose
// --help lists the valid keys. The error suggests that help, unless err is a records.Error or
// records.ErrEmpty.
func (p Location) UsageError(err error, help string) error {
	try := help + " --help"
	if _, isSyntaxError := errors.AsType[*records.Error](err); isSyntaxError || errors.Is(err, records.ErrEmpty) {
		try = "" // the list of valid keys would not help with a syntax error or an empty input
	}
	return exit.With(exit.Usage, try, "%w", p.WrapError(err))
}

// fileTask is a task that was read from a file.
type fileTask struct {
	client.Task
	spec     *taskraftv1.TaskSpec // as written in the file, without the defaults from the flags
	location Location
	warnings []string // warnings about ambiguous values in the file
}

// taskRecordOptions tells package records which keys a task has, and how to interpret their values
// in tabular formats.
var taskRecordOptions = RecordOptions("tasks")

// RecordOptions returns the options for reading records that describe tasks. list is the key under
// which a file may list the records. A record may have the keys of a task, and also those given in
// the parameter more.
func RecordOptions(list string, more ...string) records.Options {
	o := records.Options{List: list, Keys: append(more, "argv", "text", "json"), Objects: []string{"payload", "argv", "json", "task"}}
	for _, key := range []string{"payload", "text", "json", "cmd", "argv"} {
		o.Exact = append(o.Exact, key, "task."+key) // a schedule nests its task's keys under "task"
	}
	o.Texts = []string{"text", "argv", "selector"}
	o.Values = []string{"payload", "json"}
	fields := new(taskraftv1.TaskSpec).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		o.Keys = append(o.Keys, string(f.Name()))
		if f.Kind() == protoreflect.StringKind || (f.IsMap() && f.MapValue().Kind() == protoreflect.StringKind) {
			o.Texts = append(o.Texts, string(f.Name()), f.JSONName())
		}
		scalar := f.Kind() != protoreflect.MessageKind || f.Message().ParentFile().Package() == "google.protobuf" // durations and times count as scalars
		if f.IsList() || f.IsMap() || !scalar {
			o.Objects = append(o.Objects, string(f.Name()))
		}
	}
	return o
}

// readTasks iterates over the tasks of a file. Options that a task does not set are taken from
// base. It omits the first skip tasks, without parsing them. The iteration stops after the first
// error, which includes the location.
func readTasks(in io.Reader, file string, base client.Task, skip int) iter.Seq2[fileTask, error] {
	return func(yield func(fileTask, error) bool) {
		o := taskRecordOptions
		o.Name = file
		skipped := 0
		for r, err := range records.Read(in, o) {
			if err == nil && skipped < skip {
				skipped++
				continue
			}
			t := fileTask{location: Location{file, r.Line}}
			switch {
			case errors.Is(err, records.ErrEmpty):
				err = errNoTask
			case err == nil:
				if t.spec, t.warnings, err = taskarg.ParseTask(r.Data); err == nil {
					t.Task, t.warnings = taskarg.OverlayTask(base, t.spec), append(t.warnings, r.Doubts...)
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
