package batchcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// InputLabel is the label that holds a task's input, by which output is tagged and failures are listed.
const InputLabel = "input"

// MaxLabel is the masters' limit for the value of a label.
const MaxLabel = 256

// An input that is too long for its label is kept in one of these variables of the payload, to which no field can be added.
const (
	InputVariable      = "RUN_INPUT"
	InputPlaceVariable = "RUN_INPUT_AT" // its offset and length in the joined arguments
)

// inputOf returns the whole input of a task, or warns that only its beginning is known.
func (p *taskPrinter) inputOf(ctx context.Context, t *taskraftv1.Task) string {
	label := t.GetSpec().GetLabels()[InputLabel]
	if len(label) < MaxLabel-3 || !strings.HasSuffix(label, "…") {
		return label
	}
	whole, _ := p.client.Get(ctx, t.GetId()) // without its payload, the warning follows
	whole, _ = taskcmd.Load(ctx, p.app, p.client, whole)
	if command, err := cmdpayload.Parse(whole.GetSpec().GetPayload()); err == nil {
		var at, size uint32
		args := strings.Join(command.Argv, " ")
		if _, err := fmt.Sscan(command.Env[InputPlaceVariable], &at, &size); err == nil && int64(at)+int64(size) <= int64(len(args)) {
			return args[at:][:size]
		}
		if input, kept := command.Env[InputVariable]; kept {
			return input
		}
	}
	p.app.Warn("input %d is truncated to %d bytes in the results", p.feed.current().number(t.GetId()), MaxLabel)
	return label
}
