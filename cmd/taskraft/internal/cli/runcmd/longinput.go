package runcmd

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

// maxCommand is about as much as operating systems accept as arguments.
const maxCommand = 1 << 20

// encodeWithInput encodes a payload, with a long input unless that makes it too large.
func encodeWithInput(p *cmdpayload.Payload, input string) ([]byte, error) {
	plain, err := p.Encode()
	if err != nil || len(input) <= batchcmd.MaxLabelBytes {
		return plain, err
	}
	room := blobcall.AlwaysInlineBytes
	if at := strings.Index(strings.Join(p.Argv, " "), input); at < 0 {
		p.Env[batchcmd.InputVariable] = input
	} else if p.Env[batchcmd.InputRangeVariable] = fmt.Sprint(at, len(input)); len(plain) > room {
		room = maxCommand
	}
	if data, err := p.Encode(); err != nil || len(data) <= room {
		return data, err
	}
	return plain, nil
}
