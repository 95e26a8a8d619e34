package logcodec

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/internal/codec/protofast"
	"github.com/taskraft/taskraft/internal/codec/slab"
)

// Decoder decodes log entries. The zero value is ready for use.
//
// Every master decodes every entry, so the three most frequent commands (Submit, Assign and
// Complete) have a generated decoder in codec.gen.go. That decoder allocates less than half as
// often as protobuf, and takes the items of commands from slabs that Reset recycles. It leaves
// other commands, most lists and most nested messages to protobuf. For any command that it accepts,
// its result equals protobuf's, which FuzzDecodeCommands checks.
type Decoder struct {
	specs       slab.Slab[fsmpb.TaskSpec]
	completions slab.Slab[fsmpb.Completion]
	labels      slab.Slab[fsmpb.Label]
	labelLists  slab.Slab[*fsmpb.Label]
}

// Reset invalidates all entries decoded so far, so that their memory can be reused. It is safe to
// call once those entries are applied, because the state machine retains their strings, payloads
// and results, but never their messages.
func (d *Decoder) Reset() {
	d.specs.Reset()
	d.completions.Reset()
	d.labels.Reset()
	d.labelLists.Reset()
}

// decodeCommands decodes the body of an entry.
func (d *Decoder) decodeCommands(b []byte) ([]*fsmpb.Command, error) {
	n, ok := protofast.Count(b, 1)
	if !ok {
		return decodeWithProtobuf(b)
	}
	all := make([]fsmpb.Command, n)
	cmds := make([]*fsmpb.Command, n)
	for i := range cmds {
		var body []byte
		body, b = protofast.Item(b)
		cmds[i] = &all[i]
		if d.decodeFastCommand(body, &all[i]) {
			continue
		}
		all[i].Reset()
		if err := proto.Unmarshal(body, &all[i]); err != nil {
			return nil, fmt.Errorf("command %d: %w: %w", i, base.ErrCorrupt, err)
		}
		if err := rejectUnknownInCommand(i, &all[i]); err != nil {
			return nil, err
		}
	}
	return cmds, nil
}

// decodeWithProtobuf decodes the body of an entry without the generated code.
func decodeWithProtobuf(b []byte) ([]*fsmpb.Command, error) {
	var body fsmpb.Commands
	if err := proto.Unmarshal(b, &body); err != nil {
		return nil, fmt.Errorf("entry body: %w: %w", base.ErrCorrupt, err)
	}
	return body.Commands, rejectUnknownFields(&body)
}

// decodeFastCommand decodes a Submit, an Assign or a Complete with the generated code. If it
// returns false, the caller must reset c and decode the command with protobuf.
func (d *Decoder) decodeFastCommand(b []byte, c *fsmpb.Command) bool {
	return d.readCommand(b, c) && c.Kind != nil
}

// submitTasks allocates a Submit.Tasks list of n items for the generated code.
func (d *Decoder) submitTasks(n int) protofast.List[fsmpb.TaskSpec] {
	return protofast.NewList(d.specs.Take(n))
}

// completeItems allocates a Complete.Items list of n items for the generated code.
func (d *Decoder) completeItems(n int) protofast.List[fsmpb.Completion] {
	return protofast.NewList(d.completions.Take(n))
}

// taskSpecLabels allocates a TaskSpec.Labels list of n items for the generated code.
func (d *Decoder) taskSpecLabels(n int) protofast.List[fsmpb.Label] {
	return protofast.NewListWithPointers(d.labels.Take(n), d.labelLists.Take(n))
}
