package logcodec

import (
	"errors"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// fastPathCommands returns typical commands, which the generated decoder must accept.
func fastPathCommands() []*fsmpb.Command {
	call := &fsmpb.Call{Client: []byte("0123456789abcdef"), Seq: 9, AckedBelow: 7, Repeat: true}
	submit := submitCmd(
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", Payload: []byte("hello"), ContentType: "text/plain"},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", Payload: []byte("again"), Priority: new(int32(-3)), Delay: base.Second},
		&fsmpb.TaskSpec{Queue: "news", Timeout: new(int64(-1)), MaxAttempts: new(uint32(4)), ExpiresIn: 5, RequestId: "r1", ContentDigest: 1 << 63, Retain: new(int64(6))},
		&fsmpb.TaskSpec{Queue: "mail", ConcurrencyKey: "customer-7", UniqueKey: "order-12", UniqueUntilStart: true},
		&fsmpb.TaskSpec{},
	)
	submit.Principal, submit.Call = "client:01020304", call
	complete := completeCmd("w01/b1",
		&fsmpb.Completion{Task: 5, Fence: 9, Digest: 1 << 60, Result: []byte("ok"), ContentType: "text/plain"},
		&fsmpb.Completion{Task: 6, Fence: 10}, &fsmpb.Completion{})
	complete.Principal = "worker:w01"
	return []*fsmpb.Command{submit, assignCmd(3, 16), complete, assignCmd(0, 0), completeCmd("w01/b1")}
}

// TestFastDecoderMatchesProtobuf checks that the generated decoder accepts typical commands, and
// decodes them correctly.
func TestFastDecoderMatchesProtobuf(t *testing.T) {
	for _, want := range fastPathCommands() {
		b, err := proto.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		var got fsmpb.Command
		if !new(Decoder).decodeFastCommand(b, &got) {
			t.Errorf("not decoded quickly: %v", want)
		} else if !proto.Equal(&got, want) {
			t.Errorf("decoded %v, want %v", &got, want)
		}
	}
}

// FuzzDecodeCommands checks that, for any input, the Decoder agrees with protobuf and the check for
// unknown fields, and that the encoder writes the same bytes as protobuf.
func FuzzDecodeCommands(f *testing.F) {
	add := func(cmds ...*fsmpb.Command) {
		b, err := proto.Marshal(&fsmpb.Commands{Commands: cmds})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	add(fastPathCommands()...)
	for _, c := range goldenCommands(f) {
		add(c)
		add(append(fastPathCommands(), c)...)
	}
	complete := []byte("\x9a\x00\x02\x08\x05\x1a\x03\x08\x80\x01\x1a\x00") // with a tag longer than it needs to be
	command := protowire.AppendBytes(protowire.AppendTag(nil, 18, protowire.BytesType), complete)
	f.Add(protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), command))
	apart := &fsmpb.TaskSpec{Labels: []*fsmpb.Label{{Key: "a"}}, Program: "between two labels"}
	apart.ProtoReflect().SetUnknown([]byte("\xa2\x01\x03\x0a\x01b"))
	add(submitCmd(apart))
	f.Fuzz(func(t *testing.T, b []byte) {
		fast, err := new(Decoder).decodeCommands(b)
		slow, slowErr := decodeWithProtobuf(b)
		if (err == nil) != (slowErr == nil) {
			t.Fatalf("error = %v, protobuf's %v", err, slowErr)
		}
		if err != nil {
			return
		}
		if !proto.Equal(&fsmpb.Commands{Commands: fast}, &fsmpb.Commands{Commands: slow}) {
			t.Fatalf("decoded %v, protobuf has %v", fast, slow)
		}
		checkEncodesLikeProtobuf(t, slow)
	})
}

// TestDecoderReusesMemorySafely checks that memory is zeroed when it is reused after Reset, and
// that earlier results stay intact when a slab grows.
func TestDecoderReusesMemorySafely(t *testing.T) {
	var d Decoder
	for round := range 3 {
		for _, want := range fastPathCommands() {
			var decoded []*fsmpb.Command
			for range 40 { // exceeds the initial size of the slabs
				b, err := proto.Marshal(&fsmpb.Commands{Commands: []*fsmpb.Command{want}})
				if err != nil {
					t.Fatal(err)
				}
				got, err := d.decodeCommands(b)
				if err != nil {
					t.Fatal(err)
				}
				decoded = append(decoded, got...)
			}
			for _, got := range decoded {
				if !proto.Equal(got, want) {
					t.Fatalf("round %d: decoded %v, want %v", round, got, want)
				}
			}
			d.poisonSlabs()
			d.Reset()
		}
	}
}

// FuzzDecodeEntry checks that any input results in an entry, ErrNewer or ErrCorrupt, and that a
// decoded entry survives a round trip.
func FuzzDecodeEntry(f *testing.F) {
	for _, c := range goldenCommands(f) {
		b, err := EncodeEntry(nil, newTestEntry(c))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := DecodeEntry(b)
		if err != nil {
			if e != nil || (!errors.Is(err, base.ErrNewer) && !errors.Is(err, base.ErrCorrupt)) {
				t.Fatalf("%v, %v", e, err)
			}
			return
		}
		again, err := EncodeEntry(nil, e)
		if err != nil {
			t.Fatal(err)
		}
		e2, err := DecodeEntry(again)
		if err != nil {
			t.Fatal(err)
		}
		if diff := gocmp.Diff(e, e2, protocmp.Transform()); diff != "" {
			t.Fatal(diff)
		}
	})
}

// poisonSlabs fills the specs and completions that Reset is about to recycle with garbage.
func (d *Decoder) poisonSlabs() {
	specs, completions := d.specs.Taken(), d.completions.Taken()
	for i := range specs {
		s := &specs[i]
		s.Reset()
		s.Queue = "!"
		s.Kind = "!"
		s.Payload = []byte("!")
		s.RequestId = "!"
		s.Delay = 1
		s.ContentDigest = 1
	}
	for i := range completions {
		c := &completions[i]
		c.Reset()
		c.Task = 1
		c.Fence = 1
		c.Digest = 1
		c.Result = []byte("!")
		c.ContentType = "!"
	}
}
