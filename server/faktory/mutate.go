package faktory

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// mutateTimeout bounds a MUTATE, FLUSH or QUEUE command. Clients are warned that MUTATE is
	// slow.
	mutateTimeout = time.Minute
	// maxParallelCalls is the concurrency of forEachParallel.
	maxParallelCalls = 32
	// scanPageSize is the number of tasks that findJobs reads each time it locks the state.
	scanPageSize = 1000
	// maxPatternBytes is the maximum size of a filter's pattern.
	maxPatternBytes = 4 << 10
)

// mutation is the argument of MUTATE. It changes all jobs of a set that match its filter.
type mutation struct {
	Do     string `json:"cmd"`
	Target string `json:"target"`
	Filter struct {
		JIDs    json.RawMessage `json:"jids"`
		Type    string          `json:"jobtype"`
		Pattern string          `json:"regexp"` // a Redis glob for the job's whole JSON
	} `json:"filter"`

	// jids has the job ids of Filter.JIDs, in the form in which a task's jid label stores them.
	jids map[string]bool
}

// mutate handles MUTATE, which changes scheduled, retrying or dead jobs. It ignores tasks that were
// not pushed as jobs.
func (c *conn) mutate(ctx context.Context, arg string) (reply, error) {
	var m mutation
	if err := json.Unmarshal([]byte(arg), &m); err != nil {
		return nil, clientError("MUTATE: " + err.Error())
	}
	if err := m.validate(); err != nil {
		return nil, err
	}
	if err := c.authorize(rights.Operate, auth.AllQueues); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, mutateTimeout)
	defer cancel()
	ids, err := c.findJobs(ctx, m.taskFilter(), m.matcher())
	if err != nil {
		return nil, err
	}
	return okReply, forEachParallel(ids, func(id uint64) error { return c.mutateJob(ctx, m.Do, m.Target == "dead", id) })
}

// flush handles FLUSH, which discards all jobs. It ignores tasks that were not pushed as jobs,
// because other applications may have submitted them.
func (c *conn) flush(ctx context.Context, _ string) (reply, error) {
	if err := c.authorize(rights.Operate, auth.AllQueues); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, mutateTimeout)
	defer cancel()
	for _, states := range [][]uint32{{uint32(fsm.Scheduled), uint32(fsm.Ready), uint32(fsm.Running)}, {uint32(fsm.Dead)}} {
		ids, err := c.findJobs(ctx, &fsmpb.TaskFilter{States: states}, func(*fsm.Task) bool { return true })
		if err == nil {
			err = forEachParallel(ids, func(id uint64) error { return c.mutateJob(ctx, "discard", len(states) == 1, id) })
		}
		if err != nil {
			return nil, err
		}
	}
	return okReply, nil
}

// forEachParallel calls do for every item, with bounded concurrency, and returns the first error.
func forEachParallel[T any](items []T, do func(T) error) error {
	var group errgroup.Group
	group.SetLimit(maxParallelCalls)
	for _, item := range items {
		group.Go(func() error { return do(item) })
	}
	return group.Wait()
}

func (m *mutation) validate() error {
	if !slices.Contains([]string{"clear", "discard", "requeue", "kill"}, m.Do) {
		return clientError("MUTATE: cmd: want clear, discard, requeue or kill")
	}
	if !slices.Contains([]string{"scheduled", "retries", "dead"}, m.Target) {
		return clientError("MUTATE: target: want scheduled, retries or dead")
	}
	if m.Do == "clear" { // clear takes no filter
		m.Filter.JIDs = nil
		m.Filter.Type = ""
		m.Filter.Pattern = ""
	}
	jids, more, err := decodeListPrefix[string](m.Filter.JIDs, maxBatchJobs)
	if more || err != nil || len(m.Filter.Pattern) > maxPatternBytes {
		return clientError(fmt.Sprintf("MUTATE: filter: want a list of at most %d jids, and a regexp of at most %d bytes", maxBatchJobs, maxPatternBytes))
	}
	m.jids = make(map[string]bool, len(jids))
	for _, jid := range jids { // as in Faktory, jids take precedence over the rest of the filter
		m.jids[jidKey(jid)] = true
		m.Filter.Type = ""
		m.Filter.Pattern = ""
	}
	return nil
}

// taskFilter returns a filter for the tasks that the mutation may apply to. matcher makes the final
// decision.
func (m *mutation) taskFilter() *fsmpb.TaskFilter {
	filter := &fsmpb.TaskFilter{States: []uint32{uint32(fsm.Scheduled)}}
	if m.Target == "dead" {
		filter.States = []uint32{uint32(fsm.Dead)}
	}
	if len(m.jids) == 1 {
		for jid := range m.jids {
			filter.Labels = []*fsmpb.Label{{Key: jidLabel, Value: jid}}
		}
	}
	if m.Filter.Type != activeJobType { // the kind of an ActiveJob is its class, not its job type
		filter.Kind = sanitizeText(m.Filter.Type, maxKindBytes)
	}
	return filter
}

// matcher returns a predicate that reports whether the mutation applies to a task that taskFilter
// has selected.
func (m *mutation) matcher() func(*fsm.Task) bool {
	re := compileGlob(m.Filter.Pattern)
	return func(t *fsm.Task) bool {
		jid, _ := submittedJID(t)
		if (m.Target != "dead" && t.Attempts > 0 != (m.Target == "retries")) || (len(m.jids) > 0 && !m.jids[jid]) {
			return false
		}
		// Compare the job type in the payload. Filtering by task kind is not enough, because
		// different job types can map to the same kind.
		if m.Filter.Type != "" {
			if j, _ := parseJob(t.Payload, len(t.Payload)); j.Type != m.Filter.Type {
				return false
			}
		}
		// Match the pattern against compact JSON, because clients write their patterns for the form
		// in which Faktory stores jobs.
		var compact bytes.Buffer
		return m.Filter.Pattern == "" || (json.Compact(&compact, t.Payload) == nil && re.Match(compact.Bytes()))
	}
}

// findJobs returns the ids of the tasks that were pushed as jobs, and that pass both filter and
// matches.
func (c *conn) findJobs(ctx context.Context, filter *fsmpb.TaskFilter, matches func(*fsm.Task) bool) (ids []uint64, err error) {
	for before, more := uint64(0), true; more && err == nil; {
		more = false
		var found []*fsm.Task
		err = c.s.readMonotonic(ctx, c.caller.scope(rights.Operate), func(m stateview.View) {
			for t := range m.Find(filter, before) {
				found = append(found, t)
				before = t.ID
				if len(found) == scanPageSize {
					more = true
					return
				}
			}
		})
		for _, t := range found {
			if _, isJob := submittedJID(t); isJob && matches(t) {
				ids = append(ids, t.ID)
			}
		}
	}
	return ids, err
}

// mutateJob applies a MUTATE command to one job. If the job has changed state or been deleted since
// it was selected, mutateJob skips it without an error.
func (c *conn) mutateJob(ctx context.Context, cmd string, dead bool, id uint64) error {
	task := "/v1/tasks/" + strconv.FormatUint(id, 10)
	do := func(verb string, in proto.Message) error {
		err := c.s.call(ctx, c.caller, newAPIRequest("POST", task+":"+verb, in, nil))
		return err
	}
	var err error
	switch cmd {
	case "kill":
		if !dead {
			err = do("kill", &taskraftv1.KillTaskRequest{})
		}
	case "requeue":
		startNow := &taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_Delay{Delay: durationpb.New(0)}}
		if dead {
			err = do("retry", &taskraftv1.RetryTaskRequest{Changes: startNow})
		} else {
			err = c.s.call(ctx, c.caller, newAPIRequest("PATCH", task, startNow, nil))
		}
	default:
		if dead {
			err = c.s.call(ctx, c.caller, newAPIRequest("DELETE", task, nil, nil))
		} else {
			err = do("cancel", &taskraftv1.CancelTaskRequest{Reason: "discarded"})
		}
	}
	if p, isAPIError := errors.AsType[*apiError](err); isAPIError {
		switch p.Reason {
		case reason.NotWaiting, reason.NotChangeable, reason.NotTerminal, reason.Forgotten, reason.TaskNotFound:
			return nil
		}
	}
	return err
}
