package output

import (
	"context"
	"fmt"
	"math/big"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// These are the operations of a request between masters. A request consists of the operation, a
// file ID and arguments, as varints.
//
// opFiles and opExtents list files in pages, and a page starts after the request's file ID. The
// reply starts with the sender's Store.lossHorizon, and then 1 if more pages follow.
const (
	// opPut stores a block. Its arguments are 1 if the file must be synced, and the block. The
	// reply is 1 if the block was stored.
	opPut = iota + 1
	opGet // opGet reads blocks. Its argument is a bit set of block numbers, and the reply has some of those blocks.
	// opFiles lists all files. For each, the reply has its ID, size, number of blocks, and highest
	// block number plus one.
	opFiles
	// opExtents locates a task's output. Its argument is the task ID. For each file that may hold
	// the task, the reply has the file's ID, the number of the task's extents, and those extents.
	opExtents
)

// maxReplyBytes is the size at which a reply accepts no further item. Including its last item, a
// reply stays below 1 MiB.
const maxReplyBytes = 256 << 10

// Peer is the store of another master.
type Peer struct {
	ID    string
	Voter bool
	// Call passes a request to the peer's Store.Serve. Requests and replies have at most 1 MiB.
	Call func(ctx context.Context, request []byte) ([]byte, error)
}

func (p Peer) send(ctx context.Context, request []byte) *segment.Cursor {
	ctx, cancel := context.WithTimeout(ctx, ioTimeout)
	defer cancel()
	reply, err := p.Call(ctx, request)
	return &segment.Cursor{Rest: reply, Err: err}
}

// getBlocks returns some of the wanted blocks of a file. The result is empty if the peer has none
// of them.
func (p Peer) getBlocks(ctx context.Context, id fileID, wanted *big.Int) ([]byte, error) {
	d := p.send(ctx, append(appendNumbers(nil, opGet, id.time, id.random), wanted.Bytes()...))
	return d.Rest, d.Err
}

// listPaged requests all pages of a list of files from the peer, and calls item for each file. It
// returns the time before which the peer may have lost output.
func (p Peer) listPaged(ctx context.Context, op, task uint64, item func(fileID, *segment.Cursor)) (horizon int64, err error) {
	var after fileID
	for more := true; more && err == nil; {
		d := p.send(ctx, appendNumbers(nil, op, after.time, after.random, task))
		if d.Err != nil {
			return 0, d.Err
		}
		horizon, more = int64(d.Number()), d.Number() == 1
		for len(d.Rest) > 0 {
			after = readFileID(d)
			item(after, d)
		}
		err = d.Err
	}
	return horizon, err
}

// Serve handles a request from another master.
func (s *Store) Serve(ctx context.Context, request []byte) ([]byte, error) {
	d := segment.Cursor{Rest: request}
	op, id := d.Number(), readFileID(&d)
	var argument uint64
	if op != opGet {
		argument = d.Number()
	}
	if d.Err != nil {
		return nil, fmt.Errorf("decode a request for output: %w", d.Err)
	}
	return runDiskOp(ctx, s, func() (reply []byte, _ error) {
		switch op {
		case opPut:
			f, err := s.putBlocks(id, d.Rest)
			if err == nil && argument == 1 {
				err = s.sync(f)
			}
			return appendNumbers(nil, boolToUint(err == nil)), nil
		case opGet:
			wanted := new(big.Int).SetBytes(d.Rest)
			s.getBlocks(id, func(n uint64) bool { return wanted.Bit(int(n)) == 1 }, func(k *segment.Block) bool {
				reply = k.Append(reply)
				return len(reply) < maxReplyBytes
			})
			return reply, nil
		case opFiles:
			return s.encodeListPage(id, taskRange{0, 1<<64 - 1}, func(b []byte, f *outputFile) []byte {
				s.mu.Lock()
				defer s.mu.Unlock()
				return appendNumbers(b, uint64(f.size), f.blockCount, f.nextBlock)
			}), nil
		case opExtents:
			return s.encodeListPage(id, taskRange{argument, argument}, func(b []byte, f *outputFile) []byte {
				extents := s.extentsIn(f, argument)
				return appendExtents(appendNumbers(b, uint64(len(extents))), extents)
			}), nil
		}
		return nil, fmt.Errorf("unknown operation %d on output", op)
	})
}

// encodeListPage encodes one page of the files after a file ID that may contain tasks in a range.
func (s *Store) encodeListPage(after fileID, tasks taskRange, item func([]byte, *outputFile) []byte) []byte {
	files := s.filesWhere(func(f *outputFile) bool { return f.id.compare(after) > 0 && f.mayContain(tasks) })
	var items []byte
	for ; len(files) > 0 && len(items) < maxReplyBytes; files = files[1:] {
		items = item(appendNumbers(items, files[0].id.time, files[0].id.random), files[0])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(appendNumbers(nil, uint64(s.lossHorizon), boolToUint(len(files) > 0)), items...)
}
