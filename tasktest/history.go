package tasktest

import (
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/input/textfile"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// ReadHistory reads a task's history from a file, for worker.Replay. The file holds the output of
// `taskraft task get ID -o json`, or the response to GET /v1/tasks/ID.
func ReadHistory(path string) (worker.History, error) {
	data, err := textfile.ReadFile(path)
	if err != nil {
		return worker.History{}, fmt.Errorf("read history: %w", err)
	}
	var response struct{ Task json.RawMessage }
	if err := json.Unmarshal(data, &response); err != nil {
		return worker.History{}, fmt.Errorf("read history %s: want the JSON of one task: %w", path, err)
	}
	if response.Task != nil {
		data = response.Task
	}
	record := new(taskraftv1.Task)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, record); err != nil {
		return worker.History{}, fmt.Errorf("read history %s: %w", path, err)
	}
	return worker.History{Task: record}, nil
}

// LoadHistory reads a task's history from a cluster, for worker.Replay. Unlike a history from
// [ReadHistory], the result includes the task's inputs and the large results of its child tasks.
// LoadHistory changes nothing, and requires the read role.
func LoadHistory(ctx context.Context, c *client.Client, id uint64) (worker.History, error) {
	record, err := c.Get(ctx, id)
	if err != nil {
		return worker.History{}, err
	}
	h := worker.History{Task: record}
	for _, s := range record.GetSteps() {
		if s.GetKind() != taskraftv1.StepKind_STEP_CALL || !s.GetOmitted() {
			continue
		}
		child, err := loadChild(ctx, c, id, s)
		if err != nil {
			return worker.History{}, fmt.Errorf("load the result of call %q: %w", s.GetName(), err)
		}
		h.Inputs = append(h.Inputs, child)
	}
	if record.GetArchived() { // an archived task has no inputs
		return h, nil
	}
	for in, err := range c.Inputs(ctx, id) {
		if err != nil {
			return worker.History{}, err
		}
		h.Inputs = append(h.Inputs, in)
	}
	return h, nil
}

// loadChild returns the outcome of a child task whose result is omitted from its parent workflow's
// record. The argument caller is the id of that parent. If the child's record cannot be read,
// loadChild downloads the result through the parent, which may still own the blob after the child
// has been deleted.
func loadChild(ctx context.Context, c *client.Client, caller uint64, call *taskraftv1.Step) (*taskraftv1.Input, error) {
	child, err := c.Get(ctx, call.GetTask())
	if err == nil {
		return &taskraftv1.Input{
			Id: child.GetId(), State: child.GetState(), Result: child.GetResult(), ResultContentType: child.GetResultContentType(),
			Error: child.GetError(), Reason: child.GetReason(),
		}, nil
	}
	if call.GetResultBlob() == "" {
		return nil, err
	}
	data, err := c.Download(ctx, caller, call.GetResultBlob())
	return &taskraftv1.Input{Id: call.GetTask(), State: taskraftv1.TaskState_SUCCEEDED, Result: data}, err
}
