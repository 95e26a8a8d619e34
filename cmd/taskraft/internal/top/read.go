package top

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	askLimit  = 800 * time.Millisecond // for a master to answer
	readLimit = 3 * time.Second        // for the lists
	tasksRead = 200
)

// ReadOptions is what a Look needs beyond the cluster.
type ReadOptions struct {
	Tasks bool   // those that run
	Life  uint64 // of this task; 0: none

	Failures, Batches bool
}

// Reader reads a Look.
type Reader func(context.Context, ReadOptions) (*Snapshot, error)

// NewReader returns a Reader of the cluster that c is a client of. known are the addresses
// that were given.
func NewReader(c *client.Client, known []string) Reader {
	var life lifeReader
	return func(ctx context.Context, want ReadOptions) (*Snapshot, error) {
		l := &Snapshot{}
		var wg sync.WaitGroup
		var errs [5]error
		ctx, cancel := context.WithTimeout(ctx, readLimit)
		defer cancel()
		wg.Go(func() { l.readMasters(ctx, c, known) })
		l.Stale = !catchUp(ctx, c)
		wg.Go(func() { errs[0] = l.readQueues(ctx, c) })
		wg.Go(func() { errs[1] = l.readWorkers(ctx, c) })
		if want.Tasks {
			wg.Go(func() { errs[2] = l.readTasks(ctx, c) })
		}
		if want.Failures {
			wg.Go(func() { errs[3] = l.readFailures(ctx, c) })
		}
		if want.Batches {
			wg.Go(func() { errs[4] = l.readBatches(ctx, c) })
		}
		if want.Life != 0 {
			wg.Go(func() { l.Life = life.read(ctx, c, want.Life) })
		}
		wg.Wait()
		l.At = time.Now()
		for i, hidden := range []*string{&l.NoQueues, &l.NoWorkers, &l.NoTasks, &l.NoFailures, &l.NoBatches} {
			if *hidden = refusal(errs[i]); *hidden != "" {
				errs[i] = nil
			}
		}
		l.Stale = l.Stale && l.NoQueues == "" // a token that may not list queues cannot catch up, and sees no list
		return l, errors.Join(errs[:]...)
	}
}

// catchUp makes the lists fresh, unless no leader answers in time.
func catchUp(ctx context.Context, c *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	return c.CatchUp(ctx)
}

// refusal is what a master says to a token that may not see something; "": it may.
func refusal(err error) string {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Code != codes.PermissionDenied {
		return ""
	}
	return show.Clean(e.Message)
}

// readMasters asks every master at once: a dead one does not delay the rest for long.
func (l *Snapshot) readMasters(ctx context.Context, c *client.Client, known []string) {
	addrs := c.Masters()
	for _, addr := range known {
		if !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	found := make([]Master, len(addrs))
	var named []string
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, askLimit)
			defer cancel()
			s, err := c.Status(ctx, addr)
			found[i] = masterOf(addr, s, err)
			mu.Lock()
			defer mu.Unlock()
			named = append(named, s.GetLeader().GetMasters()...)
			l.Cluster = cmp.Or(l.Cluster, s.GetClusterId())
		})
	}
	wg.Wait()
	nameSilent(ctx, c, found)
	l.Masters = distinct(found, named)
	l.lag()
}

// nameSilent names masters that do not answer, as the others know them.
func nameSilent(ctx context.Context, c *client.Client, found []Master) {
	if !slices.ContainsFunc(found, func(m Master) bool { return m.Fault != "" }) || !slices.ContainsFunc(found, func(m Master) bool { return m.Fault == "" }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		return // their addresses say it, too
	}
	for _, member := range members {
		for i := range found {
			if m := &found[i]; m.Name == "" && m.Address == member.GetGrpc() {
				m.Name = member.GetName()
			}
		}
	}
}

func masterOf(addr string, s *taskraftv1.GetStatusResponse, err error) Master {
	if err != nil {
		return Master{Address: addr, Fault: fault(err)}
	}
	return Master{
		Address: addr, Name: s.GetName(), Role: s.GetRole(), Leads: s.GetServing(), Term: s.GetTerm(), Applied: s.GetAppliedIndex(),
		FsyncP50: s.GetFsyncP50().AsDuration(), FsyncP99: s.GetFsyncP99().AsDuration(),
		Commits: s.GetCounters()["commits"], CommitNanos: s.GetCounters()["commit_ns"],
		Records: s.GetTasks(), Started: s.GetStartTime().AsTime(), Version: s.GetVersion(), Alarms: s.GetAlarms(),
	}
}

// distinct leaves out a master's second address, and silent addresses that no master
// names: a cluster of one has none of the other default addresses.
func distinct(found []Master, named []string) []Master {
	var out []Master
	for _, m := range found {
		switch {
		case m.Name == "" && len(named) > 0 && !slices.Contains(named, m.Address):
		case m.Name != "" && slices.ContainsFunc(out, func(o Master) bool { return o.Name == m.Name }):
		default:
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b Master) int { return cmp.Compare(a.Address, b.Address) })
	return out
}

// lag finds the leader of the highest term and how far the others are behind it.
func (l *Snapshot) lag() {
	var leader *Master
	for i := range l.Masters {
		if m := &l.Masters[i]; m.Leads && (leader == nil || m.Term > leader.Term) {
			leader = m
		}
	}
	for i := range l.Masters {
		m := &l.Masters[i]
		m.Leads = m == leader
		if leader != nil && m.Fault == "" && leader.Applied > m.Applied {
			m.Lag = leader.Applied - m.Applied
		}
	}
}

// fault is why a master did not answer, in few words.
func fault(err error) string {
	text := err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer"
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		text = e.Message
	}
	return show.Clean(text)
}

func (l *Snapshot) readQueues(ctx context.Context, c *client.Client) error {
	queues, err := c.Queues(ctx, client.WithStale())
	if err != nil {
		return err
	}
	for _, q := range queues {
		row := Queue{
			Name: q.GetName(), Held: q.GetHeldBy(), Scheduled: q.GetScheduled(), Ready: q.GetReady(),
			Running: q.GetRunning() + q.GetStopping(), Dead: q.GetDead(), Submitted: q.GetSubmittedTotal(),
			Ended: q.GetSucceeded() + q.GetDead() + q.GetCancelled() + q.GetTrimmedTotal(),
		}
		row.Records = row.Scheduled + row.Ready + row.Running + q.GetSucceeded() + q.GetDead() + q.GetCancelled()
		if at := q.GetOldestReadyTime(); at != nil {
			row.Oldest = at.AsTime()
		}
		l.Queues = append(l.Queues, row)
	}
	return nil
}

func (l *Snapshot) readWorkers(ctx context.Context, c *client.Client) error {
	workers, err := c.Workers(ctx, false, client.WithStale())
	if err != nil {
		return err
	}
	for _, w := range workers {
		var queues []string
		for _, q := range w.GetQueues() {
			text := q.GetQueue()
			if q.GetWeight() > 1 {
				text = fmt.Sprintf("%s=%d", text, q.GetWeight())
			}
			queues = append(queues, text)
		}
		l.Workers = append(l.Workers, Worker{
			ID: show.Clean(w.GetWorkerId()), State: strings.ToLower(strings.TrimPrefix(w.GetState().String(), "WORKER_")), Mode: w.GetMode(),
			Queues: strings.Join(queues, ","), Host: show.Clean(w.GetHost()), Version: show.Clean(w.GetVersion()),
			Slots: uint64(w.GetSlots()), Held: uint64(w.GetHeld()), Completed: w.GetCompletedTotal(), Failed: w.GetFailedTotal(),
			Silent: w.GetSilent().AsDuration(),
		})
	}
	return nil
}

func (l *Snapshot) readTasks(ctx context.Context, c *client.Client) error {
	for _, state := range []string{"RUNNING", "STOPPING"} {
		tasks, next, err := c.ListPage(ctx, "state="+state, tasksRead, "")
		if err != nil {
			return err
		}
		l.More = l.More || next != ""
		for _, t := range tasks {
			a, s := t.GetAttempt(), t.GetSpec()
			l.Tasks = append(l.Tasks, Task{
				ID: t.GetId(), State: strings.ToLower(t.GetState().String()), Queue: s.GetQueue(), Kind: show.Clean(s.GetKind()),
				Worker: show.Clean(a.GetWorkerId()), Attempt: a.GetNumber(), Started: a.GetStartTime().AsTime(), Deadline: a.GetDeadline().AsTime(),
				Progress: progressText(t.GetProgress()),
			})
		}
	}
	return nil
}

func progressText(p *taskraftv1.Progress) string {
	if p == nil {
		return ""
	}
	text := fmt.Sprintf("%.0f %%", 100*p.GetFraction())
	if p.GetTotal() > 0 {
		text = fmt.Sprintf("%d/%d", p.GetDone(), p.GetTotal())
	}
	return strings.TrimSpace(text + " " + show.Clean(p.GetMessage()))
}
