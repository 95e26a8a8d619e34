package logcodec

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// checkEncodesLikeProtobuf checks that the commands encode to the same bytes as with protobuf, and
// that EncodedSize agrees with protobuf.
func checkEncodesLikeProtobuf(tb testing.TB, cmds []*fsmpb.Command) {
	tb.Helper()
	want, err := proto.MarshalOptions{Deterministic: true}.Marshal(&fsmpb.Commands{Commands: cmds})
	if err != nil {
		tb.Fatal(err)
	}
	got, err := appendCommands(nil, cmds)
	if err != nil || !bytes.Equal(got, want) {
		tb.Fatalf("encoded %v as\n%x, protobuf as\n%x, %v", cmds, got, want, err)
	}
	for _, c := range cmds {
		if got, want := EncodedSize(c), proto.Size(c); got != want {
			tb.Fatalf("size %d of %v, want %d", got, c, want)
		}
	}
}

// TestFastEncoderMatchesProtobuf encodes each message of the generated encoder with each field set
// alone, and with all fields but that one. This finds a field that the encoder omits or wrongly
// treats as rare, whichever other fields are set.
func TestFastEncoderMatchesProtobuf(t *testing.T) {
	checkEncodesLikeProtobuf(t, fastPathCommands())
	all := goldenCommands(t)
	submit := all["submit"].GetSubmit()
	complete := all["complete"].GetComplete()
	assign := all["assign"].GetAssign()
	for _, c := range []struct {
		full proto.Message
		in   func(proto.Message) *fsmpb.Command
	}{
		{submit.Tasks[0], func(m proto.Message) *fsmpb.Command { return submitCmd(m.(*fsmpb.TaskSpec)) }},
		{submit, func(m proto.Message) *fsmpb.Command {
			return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: m.(*fsmpb.Submit)}}
		}},
		{complete.Items[0], func(m proto.Message) *fsmpb.Command { return completeCmd("w/b", m.(*fsmpb.Completion)) }},
		{complete, func(m proto.Message) *fsmpb.Command {
			return &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: m.(*fsmpb.Complete)}}
		}},
		{assign, func(m proto.Message) *fsmpb.Command {
			return &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: m.(*fsmpb.Assign)}}
		}},
		{all["assign"].Call, func(m proto.Message) *fsmpb.Command {
			return &fsmpb.Command{Call: m.(*fsmpb.Call), Kind: all["assign"].Kind}
		}},
	} {
		c.full.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			alone := c.full.ProtoReflect().New()
			alone.Set(f, v)
			checkEncodesLikeProtobuf(t, []*fsmpb.Command{c.in(alone.Interface())})
			without := proto.Clone(c.full)
			without.ProtoReflect().Clear(f)
			checkEncodesLikeProtobuf(t, []*fsmpb.Command{c.in(without)})
			return true
		})
	}
	for _, c := range all {
		checkEncodesLikeProtobuf(t, []*fsmpb.Command{c, c})
	}
}

// TestFastEncoderTreatsNilAsEmpty checks that a nil list element, and a kind with a nil message,
// are encoded like empty messages.
func TestFastEncoderTreatsNilAsEmpty(t *testing.T) {
	checkEncodesLikeProtobuf(t, []*fsmpb.Command{
		submitCmd(nil, &fsmpb.TaskSpec{Queue: "mail"}), completeCmd("w/b", nil),
		{Kind: &fsmpb.Command_Submit{}},
		{Kind: &fsmpb.Command_Assign{}},
		{Kind: &fsmpb.Command_Complete{}},
	})
}
