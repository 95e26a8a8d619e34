package runs

import (
	"context"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// InputLabel is the label that holds a task's input, by which output is tagged and failures are listed.
const InputLabel = "input"

// MaxLabelBytes is the masters' limit for the value of a label.
const MaxLabelBytes = 256

// A task's input (the values that `taskraft run` substitutes into its command) is normally stored
// in InputLabel. If it is too long for a label, it is recorded in one of these environment
// variables of the command, because no field can be added to the payload's format.
const (
	InputVariable = "RUN_INPUT"
	// InputRangeVariable is used if the input appears in the command's arguments. It holds the
	// input's offset and length in those arguments, joined by spaces.
	InputRangeVariable = "RUN_INPUT_AT"
)

// FullInput returns the input of a task. If its label is truncated, it recovers the input from the
// payload. If that fails, it returns the label, and complete is false.
func FullInput(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) (input string, complete bool) {
	label := t.GetSpec().GetLabels()[InputLabel]
	if len(label) < MaxLabelBytes-3 || !strings.HasSuffix(label, "…") {
		return label, true
	}
	// After an error, t is nil and has no payload, so the truncated label is returned below.
	t, _ = c.Get(ctx, t.GetId())
	t, _ = taskview.LoadBlobs(ctx, a, c, t)
	if command, err := cmdpayload.Parse(t.GetSpec().GetPayload()); err == nil {
		var offset, size uint32
		args := strings.Join(command.Argv, " ")
		if _, err := fmt.Sscan(command.Env[InputRangeVariable], &offset, &size); err == nil && int64(offset)+int64(size) <= int64(len(args)) {
			return args[offset:][:size], true
		}
		if input, ok := command.Env[InputVariable]; ok {
			return input, true
		}
	}
	return label, false
}

// loadInput returns the input of a task, and warns if only a truncated input is available.
func (p *taskPrinter) loadInput(ctx context.Context, t *taskraftv1.Task) string {
	input, complete := FullInput(ctx, p.app, p.client, t)
	if !complete {
		p.app.Warn("input %d is truncated to %d bytes in the results", p.feed.currentParts().taskNumber(t.GetId()), MaxLabelBytes)
	}
	return input
}
