package runcmd

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

// maxCommandBytes is roughly the size of the arguments that operating systems accept.
const maxCommandBytes = 1 << 20

// encodeWithInput encodes a payload. If the input is too long to be stored in a task label, it also
// records the input in the payload's environment, unless that makes the payload too large.
func encodeWithInput(p *cmdpayload.Payload, input string) ([]byte, error) {
	withoutInput, err := p.Encode()
	if err != nil || len(input) <= runs.MaxLabelBytes {
		return withoutInput, err
	}
	limit := blobcall.AlwaysInlineBytes
	if offset := strings.Index(strings.Join(p.Argv, " "), input); offset < 0 {
		p.Env[runs.InputVariable] = input
	} else {
		p.Env[runs.InputRangeVariable] = fmt.Sprint(offset, len(input))
		if len(withoutInput) > limit {
			limit = maxCommandBytes
		}
	}
	if data, err := p.Encode(); err != nil || len(data) <= limit {
		return data, err
	}
	return withoutInput, nil
}
