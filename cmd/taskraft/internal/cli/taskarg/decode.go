package taskarg

import (
	"maps"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/client/taskjson"
	"github.com/taskraft/taskraft/internal/input/taskinput"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ParseTask is like taskjson.Parse, for a task that a person has written. It rejects base64 that
// looks like plain text.
func ParseTask(data []byte) (*taskraftv1.TaskSpec, []string, error) {
	spec, warnings, err := taskjson.Parse(data)
	if err == nil && len(warnings) > 0 {
		_, err = taskinput.UnmarshalStrict(data, new(taskraftv1.TaskSpec))
	}
	return spec, warnings, err
}

// DecodeTask is like [ParseTask], but returns a client.Task.
func DecodeTask(data []byte) (client.Task, []string, error) {
	spec, warnings, err := ParseTask(data)
	if err != nil {
		return client.Task{}, nil, err
	}
	return taskjson.Overlay(client.Task{}, spec), warnings, nil
}

// OverlayTask is like taskjson.Overlay, but the labels, requirements and resources of spec add to
// those of base.
func OverlayTask(base client.Task, spec *taskraftv1.TaskSpec) client.Task {
	t := taskjson.Overlay(base, spec)
	t.Labels = withDefaults(t.Labels, base.Labels)
	t.Require = withDefaults(t.Require, base.Require)
	t.Needs = withDefaults(t.Needs, base.Needs)
	return t
}

func withDefaults[V any](entries, defaults map[string]V) map[string]V {
	if len(defaults) == 0 {
		return entries
	}
	merged := maps.Clone(defaults)
	maps.Copy(merged, entries)
	return merged
}
