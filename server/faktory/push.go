package faktory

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

// Limits of the PUSHB command. It accepts up to maxBatchJobs jobs, and splits them into chunks.
// Each chunk is submitted with one API call. A chunk of maxChunkBytes stays below the size limit of
// a request, even when it is encoded in base64.
const (
	maxBatchJobs  = 10_000
	maxChunkJobs  = 1000
	maxChunkBytes = 700 << 10
)

// push handles PUSH, which submits one job.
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

// notUniqueReply reports that an equal job is unfinished. Faktory's libraries match the word
// NOTUNIQUE.
var notUniqueReply = reply("-" + notUniqueText + "\r\n")

const notUniqueText = "NOTUNIQUE an equal job waits or runs"

// isDifferentJob reports whether the existing task id, which has the unique key of t, belongs to
// another job. Otherwise the same job was pushed twice, which is no error.
func (c *conn) isDifferentJob(ctx context.Context, t *taskraftv1.TaskSpec, id uint64) bool {
	jid := ""
	err := c.s.readMonotonic(ctx, c.caller.scope(rights.Submit), func(m stateview.View) {
		if existing, _ := m.Task(id); existing != nil {
			jid, _ = submittedJID(existing)
		}
	})
	return err == nil && jid != t.GetLabels()[jidLabel]
}

// toTask parses a job and converts it to a task. It returns the jid even if it rejects the job.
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

// pushBatch handles PUSHB. The reply maps the jid of each rejected job to its error.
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
		if len(chunk) == maxChunkJobs || (len(chunk) > 0 && size+len(b) > maxChunkBytes) {
			c.submitChunk(ctx, chunk, failed)
			chunk, size = nil, 0
		}
		chunk, size = append(chunk, t), size+len(b)
	}
	c.submitChunk(ctx, chunk, failed)
	return jsonReply(failed)
}

// pushedJID returns the original jid in a task's payload, before any mapping by jidKey.
func pushedJID(t *taskraftv1.TaskSpec) string {
	j, _ := parseJob(t.GetPayload(), len(t.GetPayload())) // toTask has already parsed this payload
	return j.JID
}

// submitChunk submits tasks in one call, and records errors in failed, by jid. One invalid task
// makes the API reject the whole call, so submitChunk then bisects the list to isolate that task.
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
