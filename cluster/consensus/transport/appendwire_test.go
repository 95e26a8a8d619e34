package transport

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/raft"
)

func sampleRequest() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 9, PrevLogTerm: 2, LeaderCommitIndex: 8, Entries: []*raft.Log{
		{Index: 10, Term: 2, Type: raft.LogNoop},
		{Index: 11, Term: 3, Data: []byte("data"), Extensions: []byte("x"), AppendedAt: time.Unix(0, 255)},
	}}
}

// Masters of adjacent versions exchange these bytes, so the format must not change.
func TestAppendWireFormatIsFrozen(t *testing.T) {
	const request = "00000057" + "0000000000000003" + "0000000000000009" + "0000000000000002" + "0000000000000008" +
		"0000000000000002" + "0000000000000000" + "01" + "00000000" + "00000000" +
		"0000000000000003" + "00000000000000ff" + "00" + "00000001" + "00000004" + "78" + "64617461"
	b := appendRequest(nil, sampleRequest())
	if got := hex.EncodeToString(b); got != request {
		t.Errorf("request:\n got %s\nwant %s", got, request)
	}
	got, err := readRequest(bufio.NewReader(bytes.NewReader(b)))
	if diff := cmp.Diff(sampleRequest(), got, cmpopts.EquateEmpty()); diff != "" || err != nil {
		t.Errorf("read back (-want +got), error %v:\n%s", err, diff)
	}
	for n := range len(b) {
		if _, err := readRequest(bufio.NewReader(bytes.NewReader(b[:n]))); err == nil {
			t.Errorf("the first %d of %d bytes are taken for a request", n, len(b))
		}
	}
	for want, a := range map[string]raft.AppendEntriesResponse{
		"0000000000000003000000000000000b01": {Term: 3, LastLog: 11, Success: true},
		"0000000000000004000000000000000702": {Term: 4, LastLog: 7, NoRetryBackoff: true},
	} {
		b := appendResponse(nil, &a)
		if got := decodeResponse((*[responseBytes]byte)(b)); hex.EncodeToString(b) != want || !cmp.Equal(got, a) {
			t.Errorf("answer %+v is %x, want %s; read back %+v", a, b, want, got)
		}
	}
}

// FuzzReadRequest checks that every request that decodes successfully encodes to the same bytes.
func FuzzReadRequest(f *testing.F) {
	f.Add(appendRequest(nil, sampleRequest()))
	f.Add(appendRequest(nil, &raft.AppendEntriesRequest{Term: 1}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if args, err := readRequest(bufio.NewReader(bytes.NewReader(b))); err == nil && !bytes.HasPrefix(b, appendRequest(nil, args)) {
			t.Errorf("%x is read as %+v", b, args)
		}
	})
}
