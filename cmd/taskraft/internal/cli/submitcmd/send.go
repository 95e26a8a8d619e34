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
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

const (
	maxGroupTasks = 500
	maxGroupBytes = 512 << 10
)

// Receipt is one accepted task, as -o json shows it.
type Receipt struct {
	ID       string `json:"id"`
	Existing bool   `json:"existing"`
	Replaced bool   `json:"replaced"`
}

// submitter sends tasks in batches and prints the ids as they are acknowledged.
type submitter struct {
	app              *app.App
	client           *client.Client
	ids              []uint64 // kept only as long as --wait may need them
	accepted         int
	list             *show.List[Receipt]
	out              *bufio.Writer // below list; flushed by took
	silent           bool          // --wait prints results instead of ids
	group            []client.Task
	groupBytes       int
	locations        []Location // of the batch, if it is from files
	progress         fileProgress
	lastProgressTime time.Time
}

func newSubmitter(a *app.App, c *client.Client, f *Flags) *submitter {
	name := func(r Receipt) string { return r.ID }
	p := a.Printer()
	if p.Format == show.Tabular { // ids alone, for scripts
		p.Format = show.Name
	}
	out := bufio.NewWriter(p.Out)
	if p.Format == show.Name { // one write for each call instead of each id
		p.Out = out
	}
	return &submitter{app: a, client: c, out: out, lastProgressTime: time.Now(), silent: f.wait || f.Follow, list: show.NewList(p, "receipts", name, []show.Column[Receipt]{
		{Head: "ID", Right: true, Cell: name},
		{Head: "EXISTING", Cell: func(r Receipt) string { return phrase.YesNo(r.Existing) }},
		{Head: "REPLACED", Wide: true, Cell: func(r Receipt) string { return phrase.YesNo(r.Replaced) }},
	})}
}

// submitOne submits a single task by itself.
func (s *submitter) submitOne(ctx context.Context, t client.Task) error {
	ctx, cancel := s.app.SubmitContext(ctx, t)
	defer cancel()
	r, err := s.client.Submit(ctx, t)
	if err != nil {
		return err
	}
	return s.recordReceipts([]client.Receipt{r})
}

// add puts a task into the batch, with its place if it is from a file, and sends the batch when it is full.
func (s *submitter) add(ctx context.Context, t client.Task, location ...Location) error {
	size := len(t.Payload) + 128
	if len(s.group) > 0 && s.groupBytes+size > maxGroupBytes {
		if err := s.flush(ctx); err != nil {
			return err
		}
	}
	s.group, s.locations = append(s.group, t), append(s.locations, location...)
	s.groupBytes += size
	if len(s.group) >= maxGroupTasks {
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
	s.group, s.groupBytes, s.locations = s.group[:0], 0, s.locations[:0]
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

func (s *submitter) recordReceipts(receipts []client.Receipt) error {
	for _, r := range receipts {
		s.accepted++
		s.ids = append(s.ids, r.ID)
		if r.Existing && s.app.Printer().IsHumanReadable() {
			if err := s.out.Flush(); err != nil { // the note follows the ids before it
				return err
			}
			s.app.Info("task %d already exists: %s", r.ID, describeExisting(r))
		}
		if s.silent {
			continue
		}
		if err := s.list.Add(Receipt{strconv.FormatUint(r.ID, 10), r.Existing, r.Replaced}); err != nil {
			return err
		}
	}
	return s.out.Flush()
}

// describeExisting says what became of a task that was there before.
func describeExisting(r client.Receipt) string {
	if r.Replaced {
		return "it had not started, and this submit has replaced it"
	}
	return "it has the same request id or unique key"
}

// abort adds to an error how much was accepted before it, and how to go on.
func (s *submitter) abort(err error) error {
	if s.accepted > 0 {
		s.app.Info("%s accepted before the error", phrase.Plural(s.accepted, "task"))
	}
	s.progress.printResumeHint(s.app)
	return errors.Join(err, s.close())
}

// close ends the list of ids, if there is one.
func (s *submitter) close() error {
	if s.silent {
		return nil
	}
	return s.list.Close()
}

// finish sends the rest, and waits if it should.
func (s *submitter) finish(ctx context.Context, f *Flags) error {
	if err := s.flush(ctx); err != nil {
		return s.abort(err)
	}
	if !f.wait && !f.Follow || len(s.ids) == 0 { // an earlier submit has done all
		return s.close()
	}
	ctx, cancel := app.WithWaitLimit(ctx, f.waitTimeout)
	defer cancel()
	if f.Follow {
		s.app.Info("task %d", s.ids[0])
		return taskcmd.FollowTask(ctx, s.app, s.client, s.ids[0])
	}
	if app.IsTerminal(s.app.Err) && s.app.Printer().IsHumanReadable() {
		s.app.Info("waiting for %s, starting at id %d", phrase.Plural(len(s.ids), "task"), s.ids[0])
	}
	if len(s.ids) == 1 && f.broadcast.selector.isSet {
		return waitBroadcast(ctx, s.app, s.client, s.ids[0])
	}
	if len(s.ids) == 1 {
		return taskcmd.WaitOne(ctx, s.app, s.client, s.ids[0])
	}
	return taskcmd.WaitMany(ctx, s.app, s.client, s.ids)
}
