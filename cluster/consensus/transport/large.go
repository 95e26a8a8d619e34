package transport

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
)

// A large result is fetched in chunks. Each request has an offset, followed by the arguments. Each
// reply has the size and the checksum of the whole result, followed by the chunk at that offset.
const (
	largeHeaderBytes = 8
	largeChunkBytes  = MaxCallBytes - largeHeaderBytes
	maxLargeBytes    = 128 << 20
)

var errResultChanged = errors.New("the answer changed between its parts")

// HandleLarge is like Handle, for a read-only method whose result is bytes that can exceed
// MaxCallBytes. No state is kept between chunks, and f runs again for each chunk, so such large
// results should be rare.
func HandleLarge[A any](p *Port, method string, f func(ctx context.Context, args A) ([]byte, error)) {
	HandleBytes(p, Members, method, func(ctx context.Context, _ Caller, body []byte) ([]byte, error) {
		var args A
		offset, n := binary.Uvarint(body)
		if err := json.Unmarshal(body[max(n, 0):], &args); err != nil {
			return nil, fmt.Errorf("decode arguments: %w", err)
		}
		answer, err := f(ctx, args)
		if err != nil {
			return nil, err
		}
		reply := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), crc32.ChecksumIEEE(answer))
		rest := answer[min(offset, uint64(len(answer))):]
		return append(reply, rest[:min(len(rest), largeChunkBytes)]...), nil
	})
}

// CallLarge is like CallBulk, for a method that was registered with HandleLarge.
func (p *Port) CallLarge(ctx context.Context, to Peer, method string, args any) (answer []byte, err error) {
	body, err := json.Marshal(args)
	if err != nil {
		return nil, fmt.Errorf("encode arguments of %s: %w", method, err)
	}
	for len(answer) <= maxLargeBytes {
		reply, err := p.CallBulk(ctx, to, method, append(binary.AppendUvarint(nil, uint64(len(answer))), body...))
		if err != nil {
			return nil, err
		}
		if len(reply) < largeHeaderBytes {
			break
		}
		answer = append(answer, reply[largeHeaderBytes:]...)
		if uint32(len(answer)) == binary.BigEndian.Uint32(reply) && crc32.ChecksumIEEE(answer) == binary.BigEndian.Uint32(reply[4:]) {
			return answer, nil
		}
		if len(reply) < MaxCallBytes {
			break
		}
	}
	return nil, fmt.Errorf("call %s of %s: %w", method, to, errResultChanged)
}
