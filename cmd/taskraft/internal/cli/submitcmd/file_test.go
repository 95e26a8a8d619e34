package submitcmd

import (
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/reason"
)

// A master identifies a task by its index in the call. The CLI replaces that index with the file
// and line.
func TestRejectionReportsFileAndLine(t *testing.T) {
	locations := []Location{{"a.csv", 2}, {"a.csv", 9}}
	tests := []struct{ name, message, item, want string }{
		{"field", "tasks[1].queue: the queue is full", "1", "a.csv:9: queue: the queue is full"},
		{"several fields", "tasks[0].kind: too long; tasks[1].kind: too long", "", "a.csv:2: kind: too long; a.csv:9: kind: too long"},
		{"item only", "another task has this id", "1", "a.csv:9: another task has this id"},
		{"way", "tasks[0].after_items: tasks[0] → tasks[1]", "", "a.csv:2: after_items: a.csv:2 → a.csv:9"},
		{"none", "no room", "", "submit: no room"},
		{"out of range", "tasks[7].kind: too long", "", "submit: tasks[7].kind: too long"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			err := addLocationsToError(&client.Error{Op: "submit", Message: tt.message, Reason: reason.QueueFull, Metadata: map[string]string{"item": tt.item}}, locations)
			if err.Error() != tt.want {
				t.Errorf("got %q, want %q", err, tt.want)
			}
			if code := exit.Classify(err).Code; code != exit.Error {
				t.Errorf("exit code %d, want %d", code, exit.Error)
			}
		})
	}
}
