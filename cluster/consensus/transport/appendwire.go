package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// appendMagic is the first byte on a raft connection that uses Taskraft's own encoding of
// AppendEntries requests and responses. A follower accepts the encoding by echoing the byte. A
// follower of an older version closes the connection instead, because the byte is not one of
// hashicorp/raft's RPC types.
//
// The messages do not name the leader, whose identity is known from the connection's handshake.
// Integers are big-endian, and each number below is a size in bytes:
//
//	request   length of the rest (4), term (8), previous index (8), previous term (8), commit index (8), entries
//	entry     term (8), appended at (8), type (1), extensions length (4), data length (4), extensions, data
//	response  term (8), last index (8), flags (1)
const appendMagic = 0x80

const (
	requestHeaderBytes = 4 + 4*8
	entryHeaderBytes   = 8 + 8 + 1 + 4 + 4
	responseBytes      = 8 + 8 + 1
	// maxRequestBytes is the maximum size of an incoming request. It is far larger than the limit
	// that trimEntries puts on outgoing requests.
	maxRequestBytes = 64 << 20
)

// The flags of a response.
const (
	flagSuccess = 1 << iota
	flagNoBackoff
)

var errMalformedRequest = errors.New("malformed request")

// wireSize returns the encoded size of entries in a request, in bytes.
func wireSize(logs []*raft.Log) (n int) {
	for _, l := range logs {
		n += entryHeaderBytes + len(l.Extensions) + len(l.Data)
	}
	return n
}

// appendRequest appends an encoded request to b. The entries must directly follow PrevLogEntry,
// because their indexes are not encoded.
func appendRequest(b []byte, args *raft.AppendEntriesRequest) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(requestHeaderBytes-4+wireSize(args.Entries)))
	for _, n := range [...]uint64{args.Term, args.PrevLogEntry, args.PrevLogTerm, args.LeaderCommitIndex} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	for _, l := range args.Entries {
		at := int64(0)
		if !l.AppendedAt.IsZero() {
			at = l.AppendedAt.UnixNano()
		}
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, l.Term), uint64(at))
		b = binary.BigEndian.AppendUint32(append(b, byte(l.Type)), uint32(len(l.Extensions)))
		b = binary.BigEndian.AppendUint32(b, uint32(len(l.Data)))
		b = append(append(b, l.Extensions...), l.Data...)
	}
	return b
}

// readRequest reads and decodes one request. Its entries share one newly allocated buffer.
func readRequest(r *bufio.Reader) (*raft.AppendEntriesRequest, error) {
	head, err := r.Peek(requestHeaderBytes)
	if err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(head)) - (requestHeaderBytes - 4)
	if n < 0 || n > maxRequestBytes {
		return nil, fmt.Errorf("%w: entries of %d bytes", errMalformedRequest, n)
	}
	args := &raft.AppendEntriesRequest{
		Term: binary.BigEndian.Uint64(head[4:]), PrevLogEntry: binary.BigEndian.Uint64(head[12:]),
		PrevLogTerm: binary.BigEndian.Uint64(head[20:]), LeaderCommitIndex: binary.BigEndian.Uint64(head[28:]),
	}
	_, _ = r.Discard(requestHeaderBytes) // cannot fail, because Peek has buffered the bytes
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	for len(b) > 0 {
		l := &raft.Log{Index: args.PrevLogEntry + 1 + uint64(len(args.Entries))}
		if b, err = decodeEntry(b, l); err != nil {
			return nil, err
		}
		args.Entries = append(args.Entries, l)
	}
	return args, nil
}

// decodeEntry decodes the first entry of b into l, and returns the rest of b.
func decodeEntry(b []byte, l *raft.Log) ([]byte, error) {
	if len(b) < entryHeaderBytes {
		return nil, fmt.Errorf("%w: entry %d is cut off", errMalformedRequest, l.Index)
	}
	l.Term, l.Type = binary.BigEndian.Uint64(b), raft.LogType(b[16])
	if at := int64(binary.BigEndian.Uint64(b[8:])); at != 0 {
		l.AppendedAt = time.Unix(0, at).UTC()
	}
	data := int64(binary.BigEndian.Uint32(b[17:]))
	end := data + int64(binary.BigEndian.Uint32(b[21:]))
	b = b[entryHeaderBytes:]
	if end > int64(len(b)) {
		return nil, fmt.Errorf("%w: entry %d is cut off", errMalformedRequest, l.Index)
	}
	l.Extensions, l.Data = b[:data:data], b[data:end:end]
	return b[end:], nil
}

func appendResponse(b []byte, a *raft.AppendEntriesResponse) []byte {
	var flags byte
	if a.Success {
		flags |= flagSuccess
	}
	if a.NoRetryBackoff {
		flags |= flagNoBackoff
	}
	return append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, a.Term), a.LastLog), flags)
}

func decodeResponse(b *[responseBytes]byte) raft.AppendEntriesResponse {
	return raft.AppendEntriesResponse{
		Term: binary.BigEndian.Uint64(b[:]), LastLog: binary.BigEndian.Uint64(b[8:]),
		Success: b[16]&flagSuccess != 0, NoRetryBackoff: b[16]&flagNoBackoff != 0,
	}
}
