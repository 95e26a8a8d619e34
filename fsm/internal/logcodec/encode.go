package logcodec

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/protofast"
)

// encoder writes the three most frequent commands with generated code. Its output is identical to
// protobuf's, which TestFastEncoderMatchesProtobuf and FuzzDecodeCommands check.
type encoder struct{ protofast.Writer }

// appendCommands appends the body of an entry.
func appendCommands(dst []byte, cmds []*fsmpb.Command) ([]byte, error) {
	e := encoder{protofast.Writer{Buf: dst}}
	for i, c := range cmds {
		start := e.Open(1)
		if !e.writeCommand(c) {
			e.Buf = e.Buf[:start]
			e.Message(c)
		}
		e.Close(start)
		if e.Err != nil {
			return dst, fmt.Errorf("command %d: %w", i, e.Err)
		}
	}
	return e.Buf, nil
}

// EncodedSize returns how many bytes a command takes in an entry.
func EncodedSize(c *fsmpb.Command) int {
	if isFastCommand(c) {
		return sizeCommand(c)
	}
	return proto.Size(c)
}

// AppendSpec appends the encoding of a spec to dst. The bytes equal those of protobuf's
// deterministic encoder.
func AppendSpec(dst []byte, spec *fsmpb.TaskSpec) ([]byte, error) {
	e := encoder{protofast.Writer{Buf: dst}}
	if !e.writeTaskSpec(spec) {
		e.Buf = dst
		e.Message(spec)
	}
	return e.Buf, e.Err
}
