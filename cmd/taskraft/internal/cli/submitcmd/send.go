package submitcmd

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

const (
	// maxTasksPerCall and maxBytesPerCall limit the size of a group of tasks that is submitted in
	// one call.
	maxTasksPerCall = 500
	maxBytesPerCall = 512 << 10
)

// Receipt is one accepted task, as -o json shows it.
type Receipt struct {
	ID       string `json:"id"`
	Existing bool   `json:"existing"`
	Replaced bool   `json:"replaced"`
}

// submitter sends tasks in groups, and prints their ids as they are acknowledged.
type submitter struct {
	app              *app.App
	client           *client.Client
	ids              []uint64 // the accepted tasks, only with --wait and --follow
	accepted         int
	list             *show.List[Receipt]
	out              *bufio.Writer // buffers the output of list; flushed by recordReceipts
	silent           bool          // ids are not printed, because --wait or --follow prints the results
	group            []client.Task
	groupBytes       int
	locations        []Location // one for each task in group, if the tasks come from files
	progress         fileProgress
	lastProgressTime time.Time
}

func newSubmitter(a *app.App, c *client.Client, f *Flags) *submitter {
	name := func(r Receipt) string { return r.ID }
	p := a.Printer()
	if p.Format == show.Tabular { // print only the ids, for scripts
		p.Format = show.Name
	}
	out := bufio.NewWriter(p.Out)
	if p.Format == show.Name { // write once for each call, instead of once for each id
		p.Out = out
	}
	return &submitter{app: a, client: c, out: out, lastProgressTime: time.Now(), silent: f.wait || f.Follow, list: show.NewList(p, "receipts", name, []show.Column[Receipt]{
		{Head: "ID", Right: true, Cell: name},
		{Head: "EXISTING", Cell: func(r Receipt) string { return phrase.YesNo(r.Existing) }},
		{Head: "REPLACED", Wide: true, Cell: func(r Receipt) string { return phrase.YesNo(r.Replaced) }},
	})}
}

// submitOne submits a single task in its own call.
func (s *submitter) submitOne(ctx context.Context, t client.Task) error {
	ctx, cancel := s.app.SubmitContext(ctx, t)
	defer cancel()
	t.SubmittedBy = ownTaskID(s.app, t)
	r, err := s.client.Submit(ctx, t)
	if err != nil {
		return err
	}
	return s.recordReceipts([]client.Receipt{r})
}

// add appends a task to the current group, with its location if it comes from a file. It sends the
// group when the group is full.
func (s *submitter) add(ctx context.Context, t client.Task, location ...Location) error {
	size := len(t.Payload) + 128
	if len(s.group) > 0 && s.groupBytes+size > maxBytesPerCall {
		if err := s.flush(ctx); err != nil {
			return err
		}
	}
	t.SubmittedBy = ownTaskID(s.app, t)
	s.group = append(s.group, t)
	s.locations = append(s.locations, location...)
	s.groupBytes += size
	if len(s.group) >= maxTasksPerCall {
		return s.flush(ctx)
	}
	return nil
}

func (s *submitter) flush(ctx context.Context) error {
	if len(s.group) == 0 {
		return nil
	}
	ctx, cancel := s.app.SubmitContext(ctx, s.group...)
	defer cancel()
	group, locations := s.group, s.locations
	s.group = s.group[:0]
	s.groupBytes = 0
	s.locations = s.locations[:0]
	receipts, err := s.sendGroup(ctx, group, locations, rand.Text())
	if err != nil {
		return addLocationsToError(err, locations)
	}
	if err := s.recordReceipts(receipts); err != nil {
		return err
	}
	if time.Since(s.lastProgressTime) > app.ProgressInterval {
		s.lastProgressTime = time.Now()
		s.app.Info("%d submitted …", s.accepted)
	}
	return nil
}

// recordReceipts prints the ids of accepted tasks. A silent submitter keeps the ids instead, to
// wait for the tasks. No other submitter keeps them, because its input may be endless.
func (s *submitter) recordReceipts(receipts []client.Receipt) error {
	for _, r := range receipts {
		s.accepted++
		if r.Existing && s.app.Printer().IsHumanReadable() {
			if err := s.out.Flush(); err != nil { // the notice must appear after the earlier ids
				return err
			}
			s.app.Info("task %d already exists: %s", r.ID, describeExisting(r))
		}
		if s.silent {
			s.ids = append(s.ids, r.ID)
			continue
		}
		if err := s.list.Add(Receipt{strconv.FormatUint(r.ID, 10), r.Existing, r.Replaced}); err != nil {
			return err
		}
	}
	return s.out.Flush()
}

// describeExisting explains what happened to a task that already existed.
func describeExisting(r client.Receipt) string {
	if r.Replaced {
		return "it had not started, and this submit has replaced it"
	}
	return "it has the same request id or unique key"
}

// abort prints how many tasks were accepted before err and how to resume. It closes the output and
// returns err.
func (s *submitter) abort(err error) error {
	if s.accepted > 0 {
		s.app.Info("%s accepted before the error", phrase.Plural(s.accepted, "task"))
	}
	s.progress.printResumeHint(s.app)
	return errors.Join(err, s.close())
}

// close completes the printed list of ids, unless the submitter is silent.
func (s *submitter) close() error {
	if s.silent {
		return nil
	}
	return s.list.Close()
}

// finish sends the last group. With --wait or --follow, it then waits for the tasks.
func (s *submitter) finish(ctx context.Context, f *Flags) error {
	if err := s.flush(ctx); err != nil {
		return s.abort(err)
	}
	if (!f.wait && !f.Follow) || len(s.ids) == 0 { // there are no ids if an earlier submit has sent all tasks
		return s.close()
	}
	ctx, cancel := app.WithWaitLimit(ctx, f.waitTimeout)
	defer cancel()
	if f.Follow {
		s.app.Info("task %d", s.ids[0])
		return taskwait.FollowTask(ctx, s.app, s.client, s.ids[0])
	}
	if app.IsTerminal(s.app.Err) && s.app.Printer().IsHumanReadable() {
		s.app.Info("waiting for %s, starting at id %d", phrase.Plural(len(s.ids), "task"), s.ids[0])
	}
	if len(s.ids) == 1 && f.broadcast.selector.isSet {
		return waitBroadcast(ctx, s.app, s.client, s.ids[0])
	}
	if len(s.ids) == 1 {
		return taskwait.WaitOne(ctx, s.app, s.client, s.ids[0])
	}
	return taskwait.WaitMany(ctx, s.app, s.client, s.ids)
}
