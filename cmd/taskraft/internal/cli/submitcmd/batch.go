package submitcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// maxBatchTasks is the maximum number of tasks in one batch.
const maxBatchTasks = 100_000

// batchReceipt is an accepted batch, as -o json shows it.
type batchReceipt struct {
	Batch     string `json:"batch"`
	FirstTask string `json:"first_task"`
	Total     uint64 `json:"total"`
	Existing  bool   `json:"existing"`
}

// submitBatch submits the tasks that the flags or files describe as one batch.
func submitBatch(ctx context.Context, a *app.App, c *client.Client, f *Flags) error {
	b := client.Batch{Name: f.batch, RequestID: f.requestID, KeepResults: f.keepResults}
	if f.keepResults == 0 && f.retain == 0 {
		b.KeepResults = time.Hour
	}
	tasks, locations, err := readBatch(a, f)
	if err != nil {
		return err
	}
	b.Tasks = tasks
	callCtx, cancel := a.SubmitContext(ctx, tasks...)
	r, err := c.SubmitBatch(callCtx, b)
	cancel()
	if err != nil {
		return addLocationsToError(err, locations)
	}
	if f.wait {
		ctx, cancel := app.WithWaitLimit(ctx, f.waitTimeout)
		defer cancel()
		return runs.WaitBatch(ctx, a, c, r.ID)
	}
	out := batchReceipt{strconv.FormatUint(r.ID, 10), strconv.FormatUint(r.First, 10), r.Total, r.Existing}
	p := a.Printer()
	if p.Format == show.Tabular { // print only the id, for scripts
		p.Format = show.Name
		if r.Total == 0 {
			a.Info("batch %d is empty and has succeeded", r.ID)
		} else {
			a.Info("batch %d has tasks %d to %d", r.ID, r.First, r.First+r.Total-1)
		}
	}
	list := show.NewList(p, "batches", func(r batchReceipt) string { return r.Batch }, []show.Column[batchReceipt]{
		{Head: "BATCH", Right: true, Cell: func(r batchReceipt) string { return r.Batch }},
		{Head: "FIRST", Right: true, Cell: func(r batchReceipt) string { return r.FirstTask }},
		{Head: "TASKS", Right: true, Cell: func(r batchReceipt) string { return strconv.FormatUint(r.Total, 10) }},
		{Head: "EXISTING", Cell: func(r batchReceipt) string { return phrase.YesNo(r.Existing) }},
	})
	if err := list.Add(out); err != nil {
		return err
	}
	return list.Close()
}

// readBatch returns all tasks that the flags or files describe. For tasks from files, it also
// returns their locations.
func readBatch(a *app.App, f *Flags) (tasks []client.Task, locations []Location, err error) {
	if len(f.files) == 0 {
		base, err := BuildTask(a, f)
		if err != nil {
			return nil, nil, err
		}
		if f.count > maxBatchTasks {
			return nil, nil, exit.BadArguments(fmt.Sprintf("--count %d exceeds the maximum batch size", f.count), fmt.Sprintf("use at most %d, or remove --batch", maxBatchTasks))
		}
		return slices.Repeat([]client.Task{base}, f.count), nil, nil
	}
	files, closeAll, err := openTaskFiles(a, f)
	if err != nil {
		return nil, nil, err
	}
	defer closeAll()
	w := Warnings{App: a}
	defer w.PrintSummary()
	for t, err := range files.tasks() {
		if err != nil {
			return nil, nil, err
		}
		w.Add(t.location, t.warnings)
		if len(tasks) == maxBatchTasks {
			return nil, nil, exit.BadArguments(t.location.File+" has more tasks than the maximum batch size", fmt.Sprintf("use at most %d, or remove --batch", maxBatchTasks))
		}
		tasks, locations = append(tasks, t.Task), append(locations, t.location)
	}
	return tasks, locations, nil
}

// idListValue is a settings.Value that holds a list of task ids.
type idListValue struct{ p *[]uint64 }

func newIDListValue(p *[]uint64) settings.Value { return idListValue{p} }

func (v idListValue) Set(texts []string) error {
	ids, bad := app.ParseIDs(texts)
	if len(bad) > 0 {
		return &settings.Invalid{Problem: bad[0].Problem, Want: "task ids like 1042,1043"}
	}
	*v.p = ids
	return nil
}

func (v idListValue) String() string {
	words := make([]string, len(*v.p))
	for i, id := range *v.p {
		words[i] = strconv.FormatUint(id, 10)
	}
	return strings.Join(words, ",")
}
