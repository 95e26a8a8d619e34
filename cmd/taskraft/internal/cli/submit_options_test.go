package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TaskSpec in task.proto is the single definition of a task's options. For each option, submit must
// have a flag that sets it in the task.
func TestSubmitHasEveryOption(t *testing.T) {
	// Options whose flag has another name, takes a special value, or needs other flags.
	flags := map[string]string{
		"run_at":       "--at 2099-01-01T00:00:00Z",
		"backoff":      "--backoff 1s,1m",
		"require":      "--require a=b",
		"labels":       "--label a=b",
		"needs":        "--needs gpu=1",
		"unique_key":   "--unique k",
		"unique_until": "--unique k --unique-until start",
		"on_existing":  "--unique k --replace",
		"at_latest":    "--unique k --replace --at-latest 1m",
		"after_policy": "--after 1 --after-run",
		"broadcast":    "--broadcast a=b",
	}
	noFlag := map[string]string{
		"after_items":  "it refers to other tasks of a file",
		"payload_blob": "a large payload becomes one automatically",
		"attachments":  "run makes them of its files",
		"on_success":   "a whole task needs a file",
		"on_dead":      "a whole task needs a file",
		"follow_up":    "a whole task needs a file",
		"cmd":          "the words after -- are the command",
		"submitted_by": "it comes from the environment",
		"traceparent":  "it comes from the environment",
		"tracestate":   "it comes from the environment",
	}
	options := new(taskraftv1.TaskSpec).ProtoReflect().Descriptor().Fields()
	for i := range options.Len() {
		option := options.Get(i)
		name := string(option.Name())
		if noFlag[name] != "" {
			continue
		}
		args := flags[name]
		if args == "" {
			args = "--" + strings.ReplaceAll(name, "_", "-") + "=" + exampleValue(option)
		}
		r := run(t, strings.Fields("submit --dry-run -o jsonl "+args)...)
		var task map[string]any
		if err := json.Unmarshal([]byte(r.out), &task); err != nil || task[name] == nil {
			t.Errorf("submit %s does not set the option %s: %s%s", args, name, r.out, r.errOut)
		}
	}
}

func exampleValue(option protoreflect.FieldDescriptor) string {
	switch {
	case option.Kind() == protoreflect.BoolKind:
		return "true"
	case option.Message() != nil && option.Message().Name() == "Duration":
		return "1m"
	}
	return "1"
}
