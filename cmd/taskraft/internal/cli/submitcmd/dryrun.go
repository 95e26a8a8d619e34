package submitcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Draft is a task that a dry run prints instead of submitting it. Its JSON contains only the fields
// that are set, and is valid input for `submit -f`.
type Draft struct{ Spec *taskraftv1.TaskSpec }

// MarshalJSON embeds a JSON payload directly, instead of encoding it as base64.
func (d Draft) MarshalJSON() ([]byte, error) {
	spec := proto.CloneOf(d.Spec)
	payload := spec.GetPayload()
	inline := spec.GetContentType() == taskarg.JSONType && json.Valid(payload) && payload[0] != '"'
	if inline {
		spec.Payload, spec.ContentType = nil, ""
	}
	data, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(spec)
	if err != nil || !inline {
		return data, err
	}
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(data, &keys); err != nil {
		return nil, fmt.Errorf("decode again: %w", err)
	}
	keys["payload"] = payload
	return json.Marshal(keys)
}

// printDryRun prints the tasks that would be submitted.
func printDryRun(a *app.App, f *Flags) error {
	list := show.NewList(a.Printer(), "tasks", func(d Draft) string { return d.Spec.GetKind() }, []show.Column[Draft]{
		{Head: "QUEUE", Cell: func(d Draft) string { return cmp.Or(d.Spec.GetQueue(), "default") }},
		{Head: "KIND", Cell: func(d Draft) string { return d.Spec.GetKind() }},
		{Head: "PAYLOAD", Cell: func(d Draft) string { return taskview.DescribeBytes(d.Spec.GetPayload(), d.Spec.GetContentType()) }},
		{Head: "LABELS", Cell: func(d Draft) string { return taskview.LabelsText(d.Spec.GetLabels()) }},
		{Head: "REQUEST ID", Wide: true, Cell: func(d Draft) string { return d.Spec.GetRequestId() }},
		{Head: "UNIQUE KEY", Wide: true, Cell: func(d Draft) string { return d.Spec.GetUniqueKey() }},
	})
	add := func(t client.Task) error { return list.Add(Draft{t.Spec()}) }
	if len(f.files) == 0 {
		t, err := BuildTask(a, f)
		for n := 0; err == nil && n < f.count; n++ {
			err = add(t)
		}
		return errors.Join(err, list.Close())
	}
	files, closeAll, err := openTaskFiles(a, f)
	if err != nil {
		return err
	}
	defer closeAll()
	if err := files.check(); err != nil {
		return err
	}
	w := Warnings{App: a}
	defer w.PrintSummary()
	for t, err := range files.tasks() {
		w.Add(t.location, t.warnings)
		if err == nil {
			err = add(t.Task)
		}
		if err != nil {
			return errors.Join(err, list.Close())
		}
	}
	return list.Close()
}
