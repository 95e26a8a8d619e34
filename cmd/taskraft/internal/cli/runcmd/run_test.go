package runcmd

import (
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
)

func TestReusedPartBufferHasNoStaleData(t *testing.T) {
	var p runPlan
	p.base.Labels = map[string]string{"team": "x"}
	p.spool.Tail = []byte("\x01a\x01A" + "\x01b\x01B" + "\x00\x00" + "\x01c\x01C")
	p.rewind()
	for _, input := range []string{"a", "b", "", "c"} {
		tasks, err := p.readPart(1)
		if err != nil {
			t.Fatal(err)
		}
		if got := tasks[0]; got.Labels[runs.InputLabel] != input || got.Labels["team"] != "x" || string(got.Payload) != strings.ToUpper(input) || len(p.base.Labels) != 1 {
			t.Errorf("input %q: got %v and %q", input, got.Labels, got.Payload)
		}
	}
}
