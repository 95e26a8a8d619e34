package submitcmd

import (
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

// parsingGCPercent is the GOGC of `submit -f`. Parsing makes kilobytes of garbage for each task and keeps
// little, so with Go's default the collector would run every few hundred tasks.
const parsingGCPercent = 300

// taskFiles are the files of one submit.
type taskFiles struct {
	inputs        []*inputFile
	base          client.Task // what the flags say: tasks take from it what they leave open
	isBatch       bool        // tasks may name each other, and there may be none
	maxCacheBytes int         // bytes of checked tasks that stay in memory
}

// openTaskFiles opens the files that the flags name, each once.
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

// check reads the files to their end, so that nothing is submitted of files with a mistake. The tasks of a long pipe are
// checked as they are submitted.
func (files *taskFiles) check() error {
	remaining := files.maxCacheBytes
	for _, in := range files.inputs {
		if !in.canCheckFirst() {
			continue
		}
		checked := new(checkedTasks)
		for t, err := range files.parse(in) {
			if err != nil {
				return err
			}
			if checked != nil && !checked.add(t, remaining) {
				checked = nil
			}
		}
		if in.checked = checked; checked != nil {
			remaining -= checked.bytes
		}
	}
	return nil
}

// tasks returns the tasks of all files, and ends after the first error.
func (files *taskFiles) tasks() iter.Seq2[fileTask, error] {
	return func(yield func(fileTask, error) bool) {
		for _, in := range files.inputs {
			tasks := files.parse(in)
			if in.checked != nil {
				tasks = in.checked.all(in.Name, files.base)
			}
			for t, err := range tasks {
				if !yield(t, err) || err != nil {
					return
				}
			}
		}
	}
}

// parse reads and validates the tasks of one file, and ends after the first error.
func (files *taskFiles) parse(in *inputFile) iter.Seq2[fileTask, error] {
	return func(yield func(fileTask, error) bool) {
		r, err := in.Read()
		if err != nil {
			yield(fileTask{}, err)
			return
		}
		for t, err := range readTasks(r, in.Name, files.base) {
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

// checkTask returns what every master rejects in a task, whose payload may become a blob.
func checkTask(spec *taskraftv1.TaskSpec) error {
	if len(spec.GetPayload()) > blobcall.MaxInlineBytes && spec.GetBroadcast() == nil {
		if err := blobcall.CheckSize(spec.GetPayload(), spec.GetContentType()); err != nil {
			return fmt.Errorf("payload: %w", err)
		}
		spec.Payload, spec.PayloadBlob = nil, blobref.Of(spec.GetPayload())
	}
	return rpc.CheckTask(spec)
}

// submitFiles submits what files describe, after all of it was checked.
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
			} else if flushErr := s.flush(ctx); flushErr != nil { // what was read before a task that cannot be read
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
