package submitcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime/debug"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// parsingGCPercent is the GOGC of `submit -f`. Parsing creates kilobytes of garbage for each task
// and retains little, so with Go's default the garbage collector would run every few hundred tasks.
const parsingGCPercent = 300

// taskFiles are the input files of one submit command.
type taskFiles struct {
	inputs        []*inputFile
	base          client.Task // the options from the flags, which are the defaults for each task
	isBatch       bool        // tasks may depend on each other, and a file may be empty
	maxCacheBytes int         // bounds the memory for caching the tasks that were parsed during validation
}

// openTaskFiles opens the files that the flags name, skipping duplicates. The caller must call
// closeAll unless there is an error.
func openTaskFiles(a *app.App, f *Flags) (files *taskFiles, closeAll func(), err error) {
	base, err := BuildTask(a, f)
	if err != nil {
		return nil, nil, err
	}
	var names []string
	for _, name := range f.files {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	inputs, closeAll, err := OpenInputs(a, names)
	return &taskFiles{inputs: inputs, base: base, isBatch: f.batch != "", maxCacheBytes: maxCheckedBytes}, closeAll, err
}

// check validates all files, so that nothing is submitted if any of them contains a mistake. It
// caches as many of the parsed tasks as fit into memory. A pipe that is too long to buffer is
// skipped, and its tasks are checked as they are submitted.
func (files *taskFiles) check() error {
	remaining := files.maxCacheBytes
	for _, in := range files.inputs {
		if !in.canBeReadTwice() {
			continue
		}
		checked := &checkedTasks{isComplete: true}
		for t, err := range files.parse(in, 0) {
			if err != nil {
				return err
			}
			checked.add(t, remaining)
		}
		in.checked = checked
		remaining -= checked.bytes
	}
	return nil
}

// tasks iterates over the tasks of all files, and stops after the first error.
func (files *taskFiles) tasks() iter.Seq2[fileTask, error] {
	return func(yield func(fileTask, error) bool) {
		for _, in := range files.inputs {
			cached := cmp.Or(in.checked, new(checkedTasks))
			parts := []iter.Seq2[fileTask, error]{cached.all(in.Name, files.base)}
			if !cached.isComplete {
				parts = append(parts, files.parse(in, len(cached.lines)))
			}
			for _, tasks := range parts {
				for t, err := range tasks {
					if !yield(t, err) || err != nil {
						return
					}
				}
			}
		}
	}
}

// parse reads and validates the tasks of one file after the first skip tasks, and stops after the
// first error.
func (files *taskFiles) parse(in *inputFile, skip int) iter.Seq2[fileTask, error] {
	return func(yield func(fileTask, error) bool) {
		r, err := in.Read()
		if err != nil {
			yield(fileTask{}, err)
			return
		}
		for t, err := range readTasks(r, in.Name, files.base, skip) {
			if errors.Is(err, errNoTask) && files.isBatch {
				return
			}
			if err == nil && len(t.AfterItems) > 0 && !files.isBatch {
				err = t.location.UsageError(errors.New("after_items: tasks in a file can depend on each other only with --batch"), submitHelp)
			}
			if err == nil {
				if bad := checkTask(t.Spec()); bad != nil {
					err = t.location.UsageError(bad, submitHelp)
				}
			}
			if !yield(t, err) || err != nil {
				return
			}
		}
	}
}

// checkTask returns the error with which any master would reject the task, or nil. If the payload
// would be uploaded as a blob, checkTask replaces it in spec with a blob reference.
func checkTask(spec *taskraftv1.TaskSpec) error {
	if len(spec.GetPayload()) > blobcall.MaxInlineBytes && spec.GetBroadcast() == nil {
		if err := blobcall.CheckSize(spec.GetPayload(), spec.GetContentType()); err != nil {
			return fmt.Errorf("payload: %w", err)
		}
		spec.Payload, spec.PayloadBlob = nil, blobref.Of(spec.GetPayload())
	}
	return rpc.CheckTask(spec)
}

// submitFiles checks the files, and then submits their tasks.
func submitFiles(ctx context.Context, a *app.App, f *Flags) error {
	files, closeAll, err := openTaskFiles(a, f)
	if err != nil {
		return err
	}
	defer closeAll()
	if _, set := app.LookupEnv(a.Env, "GOGC"); a.Process && !set {
		defer debug.SetGCPercent(debug.SetGCPercent(parsingGCPercent))
	}
	if err := files.check(); err != nil {
		return err
	}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		s := newSubmitter(a, c, f)
		s.resume(f.resume)
		w := Warnings{App: a}
		defer w.PrintSummary()
		for t, err := range files.tasks() {
			w.Add(t.location, t.warnings)
			if err == nil {
				err = s.addFromFile(ctx, t)
			} else if flushErr := s.flush(ctx); flushErr != nil { // submit the tasks that precede the invalid one
				err = errors.Join(err, flushErr)
			}
			if err != nil {
				return s.abort(err)
			}
		}
		if err := s.progress.checkStartReached(); err != nil {
			return err
		}
		return s.finish(ctx, f)
	})
}
