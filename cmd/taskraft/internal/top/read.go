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
	"github.com/taskraft/taskraft/internal/explain/stuck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	masterTimeout    = 800 * time.Millisecond // bounds one master's response
	refreshTimeout   = 3 * time.Second        // bounds a whole refresh
	maxTasksPerState = 200
)

// ReadOptions selects the data to read in addition to the masters, queues and workers.
type ReadOptions struct {
	Tasks bool   // whether to read the running tasks
	Life  uint64 // the id of the task whose timeline is read; 0 for none

	Failures, Batches bool
}

// Reader reads a Snapshot of the cluster.
type Reader func(context.Context, ReadOptions) (*Snapshot, error)

// NewReader returns a Reader for the cluster of c. known lists the master addresses that the user
// has specified.
func NewReader(c *client.Client, known []string) Reader {
	var timelines timelineReader
	return func(ctx context.Context, want ReadOptions) (*Snapshot, error) {
		snap := &Snapshot{}
		var wg sync.WaitGroup
		var errs [5]error
		ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
		wg.Go(func() { snap.readMasters(ctx, c, known) })
		snap.Stale = !catchUp(ctx, c)
		wg.Go(func() { errs[0] = snap.readQueues(ctx, c) })
		wg.Go(func() { errs[1] = snap.readWorkers(ctx, c) })
		if want.Tasks {
			wg.Go(func() { errs[2] = snap.readTasks(ctx, c) })
		}
		if want.Failures {
			wg.Go(func() { errs[3] = snap.readFailures(ctx, c) })
		}
		if want.Batches {
			wg.Go(func() { errs[4] = snap.readBatches(ctx, c) })
		}
		if want.Life != 0 {
			wg.Go(func() { snap.Life = timelines.read(ctx, c, want.Life) })
		}
		wg.Wait()
		snap.At = time.Now()
		for i, hidden := range []*string{&snap.NoQueues, &snap.NoWorkers, &snap.NoTasks, &snap.NoFailures, &snap.NoBatches} {
			*hidden = deniedMessage(errs[i])
			if *hidden != "" {
				errs[i] = nil
			}
		}
		// Catching up with the leader always fails for a token that may not list queues. Do not
		// report that as stale, because such a token sees no list that could be out of date.
		snap.Stale = snap.Stale && snap.NoQueues == ""
		return snap, errors.Join(errs[:]...)
	}
}

// catchUp makes later reads as fresh as the leader's state. It returns false if no leader responds
// in time.
func catchUp(ctx context.Context, c *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, masterTimeout)
	defer cancel()
	return c.CatchUp(ctx)
}

// deniedMessage returns the master's message if err is a permission error, and "" otherwise.
func deniedMessage(err error) string {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Code != codes.PermissionDenied {
		return ""
	}
	return show.Clean(e.Message)
}

// readMasters queries all masters concurrently, so that a dead master does not delay the others for
// long.
func (snap *Snapshot) readMasters(ctx context.Context, c *client.Client, known []string) {
	addrs := c.Masters()
	for _, addr := range known {
		if !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	found := make([]Master, len(addrs))
	var listed []string
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, masterTimeout)
			defer cancel()
			s, err := c.Status(ctx, addr)
			found[i] = toMaster(addr, s, err)
			mu.Lock()
			defer mu.Unlock()
			listed = append(listed, s.GetLeader().GetMasters()...)
			snap.Cluster = cmp.Or(snap.Cluster, s.GetClusterId())
		})
	}
	wg.Wait()
	nameUnreachable(ctx, c, found)
	snap.Masters = dedupMasters(found, listed)
	snap.computeLag()
}

// nameUnreachable fills in the names of unreachable masters from the cluster's member list.
func nameUnreachable(ctx context.Context, c *client.Client, found []Master) {
	if !slices.ContainsFunc(found, func(m Master) bool { return m.Fault != "" }) || !slices.ContainsFunc(found, func(m Master) bool { return m.Fault == "" }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, masterTimeout)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		// Ignore the error. The unreachable masters are then shown only by their addresses.
		return
	}
	for _, member := range members {
		for i := range found {
			if m := &found[i]; m.Name == "" && m.Address == member.GetGrpc() {
				m.Name = member.GetName()
			}
		}
	}
}

func toMaster(addr string, s *taskraftv1.GetStatusResponse, err error) Master {
	if err != nil {
		return Master{Address: addr, Fault: shortError(err)}
	}
	return Master{
		Address: addr, Name: s.GetName(), Role: s.GetRole(), Leads: s.GetServing(), Term: s.GetTerm(), Applied: s.GetAppliedIndex(),
		FsyncP50: s.GetFsyncP50().AsDuration(), FsyncP99: s.GetFsyncP99().AsDuration(),
		Commits: s.GetCounters()["commits"], CommitNanos: s.GetCounters()["commit_ns"],
		Records: s.GetTasks(), Started: s.GetStartTime().AsTime(), Version: s.GetVersion(), Alarms: s.GetAlarms(),
	}
}

// dedupMasters keeps only one entry for a master that was found at several addresses. It also
// removes unreachable addresses that no master lists, because a single-node cluster does not use
// all of the default addresses.
func dedupMasters(found []Master, listed []string) []Master {
	var out []Master
	for _, m := range found {
		switch {
		case m.Name == "" && len(listed) > 0 && !slices.Contains(listed, m.Address):
		case m.Name != "" && slices.ContainsFunc(out, func(o Master) bool { return o.Name == m.Name }):
		default:
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b Master) int { return cmp.Compare(a.Address, b.Address) })
	return out
}

// computeLag finds the leader with the highest term, and computes how far the other masters are
// behind it.
func (snap *Snapshot) computeLag() {
	var leader *Master
	for i := range snap.Masters {
		if m := &snap.Masters[i]; m.Leads && (leader == nil || m.Term > leader.Term) {
			leader = m
		}
	}
	for i := range snap.Masters {
		m := &snap.Masters[i]
		m.Leads = m == leader
		if leader != nil && m.Fault == "" && leader.Applied > m.Applied {
			m.Lag = leader.Applied - m.Applied
		}
	}
}

// shortError returns a brief description of why a call to a master failed.
func shortError(err error) string {
	text := err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer"
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		text = e.Message
	}
	return show.Clean(text)
}

func (snap *Snapshot) readQueues(ctx context.Context, c *client.Client) error {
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
		snap.Queues = append(snap.Queues, row)
	}
	return nil
}

func (snap *Snapshot) readWorkers(ctx context.Context, c *client.Client) error {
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
		snap.Workers = append(snap.Workers, Worker{
			ID: show.Clean(w.GetWorkerId()), State: strings.ToLower(strings.TrimPrefix(w.GetState().String(), "WORKER_")), Mode: w.GetMode(),
			Queues: strings.Join(queues, ","), Host: show.Clean(w.GetHost()), Version: show.Clean(w.GetVersion()),
			Slots: uint64(w.GetSlots()), Held: uint64(w.GetHeld()), Completed: w.GetCompletedTotal(), Failed: w.GetFailedTotal(),
			Silent: w.GetSilent().AsDuration(), Stuck: uint64(stuck.Slots(w)), StuckTasks: show.Clean(stuck.Tasks(w)),
		})
	}
	return nil
}

func (snap *Snapshot) readTasks(ctx context.Context, c *client.Client) error {
	for _, state := range []string{"RUNNING", "STOPPING"} {
		tasks, next, err := c.ListPage(ctx, "state="+state, maxTasksPerState, "")
		if err != nil {
			return err
		}
		snap.More = snap.More || next != ""
		for _, t := range tasks {
			a, s := t.GetAttempt(), t.GetSpec()
			snap.Tasks = append(snap.Tasks, Task{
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
