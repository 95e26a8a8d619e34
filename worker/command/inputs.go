package command

import (
	"context"
	"encoding/json"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/command/stepport"
	"github.com/taskraft/taskraft/worker"
)

// sendInputs responds to `taskraft inputs` with the task's inputs.
func sendInputs(ctx context.Context, out *json.Encoder) {
	last := stepport.Answer{Done: true}
	for in, err := range worker.Inputs(ctx) {
		var line []byte
		if err == nil {
			line, err = json.Marshal(describeInput(in))
		}
		if err == nil {
			err = out.Encode(stepport.Answer{Input: line})
		}
		if err != nil {
			last = stepport.Answer{Error: err.Error()}
			break
		}
	}
	_ = out.Encode(last) // the command may have exited
}

func describeInput(in worker.Input) map[string]any {
	if in.Unavailable != "" {
		return map[string]any{"id": in.ID, "unavailable": in.Unavailable}
	}
	fields := map[string]any{"id": in.ID, "state": in.State.String(), "queue": in.Queue, "kind": in.Kind, "error": in.Error, "reason": in.Reason}
	if in.RequestID != "" {
		fields["request_id"] = in.RequestID
	}
	for name, data := range map[string][]byte{"payload": in.Payload, "result": in.Result.Data} {
		switch {
		case !utf8.Valid(data):
			fields[name+"_base64"] = data
		case json.Valid(data):
			fields[name] = json.RawMessage(data)
		default:
			fields[name] = string(data)
		}
	}
	return fields
}
