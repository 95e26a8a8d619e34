package fwp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxBatchJobs is how many jobs a PUSHB has; maxChunkBytes is what one call of the API takes of them, in base64
// still less than a request's limit.
const (
	maxBatchJobs  = 10_000
	maxChunkJobs  = 1000
	maxChunkBytes = 700 << 10
)

// push submits one job.
func (c *conn) push(ctx context.Context, arg string) (reply, error) {
	t, _, err := c.toTask(ctx, []byte(arg))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out := new(taskraftv1.SubmitTaskResponse)
	if err := c.s.call(ctx, c.caller, newAPIRequest("POST", "/v1/tasks", t, out)); err != nil {
		return nil, err
	}
	if out.GetExisting() && c.isDifferentJob(ctx, t, out.GetId()) {
		return notUniqueReply, nil
	}
	return okReply, nil
}

// notUniqueReply says that an equal job lives; libraries know the word.
var notUniqueReply = reply("-" + notUniqueText + "\r\n")

const notUniqueText = "NOTUNIQUE an equal job waits or runs"

// isDifferentJob reports whether the task that lives in place of t is another job, and not the same that was pushed
// again.
func (c *conn) isDifferentJob(ctx context.Context, t *taskraftv1.TaskSpec, id uint64) bool {
	jid := ""
	err := c.s.readMonotonic(ctx, c.caller.scope(rights.Submit), func(m stateview.View) {
		if existing, _ := m.Task(id); existing != nil {
			jid, _ = submittedJID(existing)
		}
	})
	return err == nil && jid != t.GetLabels()[jidLabel]
}

// toTask reads a job; its id is known even if it is refused.
func (c *conn) toTask(ctx context.Context, b []byte) (t *taskraftv1.TaskSpec, jid string, err error) {
	j, err := parseJob(b, c.s.cfg.MaxPayload)
	if err != nil {
		return nil, j.JID, err
	}
	var settings *fsmpb.QueueSettings
	if err := c.s.read(ctx, c.caller.scope(rights.Submit), func(m stateview.View) {
		if q := m.Queue(queueName(j.Queue)); q != nil {
			settings = q.Settings
		}
	}); err != nil {
		return nil, j.JID, err
	}
	t, err = j.toTaskSpec(b, settings, time.Now())
	return t, j.JID, err
}

// pushBatch submits jobs and answers with why some of them were refused, by their ids.
func (c *conn) pushBatch(ctx context.Context, arg string) (reply, error) {
	list := []byte(arg)
	jobs, more, err := decodeListPrefix[json.RawMessage](list, maxBatchJobs)
	switch {
	case more:
		return nil, clientError(fmt.Sprintf("PUSHB: got too many jobs, want at most %d", maxBatchJobs))
	case err != nil || !json.Valid(list):
		return nil, clientError("PUSHB: want a list of jobs in JSON")
	}
	failed := map[string]string{}
	var chunk []*taskraftv1.TaskSpec
	size := 0
	for _, b := range jobs {
		t, jid, err := c.toTask(ctx, b)
		if err != nil {
			failed[jid] = err.Error()
			continue
		}
		if len(chunk) == maxChunkJobs || len(chunk) > 0 && size+len(b) > maxChunkBytes {
			c.submitChunk(ctx, chunk, failed)
			chunk, size = nil, 0
		}
		chunk, size = append(chunk, t), size+len(b)
	}
	c.submitChunk(ctx, chunk, failed)
	return jsonReply(failed)
}

// pushedJID returns the id of a task's job as the client knows it.
func pushedJID(t *taskraftv1.TaskSpec) string {
	j, _ := parseJob(t.GetPayload(), len(t.GetPayload())) // it was read before
	return j.JID
}

// submitChunk submits tasks together. If one of them is refused, all are: then each is submitted by itself.
func (c *conn) submitChunk(ctx context.Context, tasks []*taskraftv1.TaskSpec, failed map[string]string) {
	if len(tasks) == 0 {
		return
	}
	callCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out := new(taskraftv1.SubmitTasksResponse)
	err := c.s.call(callCtx, c.caller, newAPIRequest("POST", "/v1/tasks:batch", &taskraftv1.SubmitTasksRequest{Tasks: tasks}, out))
	if err == nil {
		for i, existed := range out.GetExisting() {
			if existed && c.isDifferentJob(ctx, tasks[i], out.GetIds()[i]) {
				failed[pushedJID(tasks[i])] = notUniqueText
			}
		}
		return
	}
	if p, isAPIError := errors.AsType[*apiError](err); len(tasks) == 1 || !isAPIError || p.isRetryable() {
		for _, t := range tasks {
			failed[pushedJID(t)] = err.Error()
		}
		return
	}
	half := len(tasks) / 2
	c.submitChunk(ctx, tasks[:half], failed)
	c.submitChunk(ctx, tasks[half:], failed)
}
