package logstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// inspectResult describes the contents of a bbolt file that inspect has verified.
type inspectResult struct {
	span                 logSpan
	fileBytes, usedBytes int64
	stable               map[string][]byte // the stable values, without their CRC
	configIndex          uint64            // the newest configuration entry; 0 if there is none
}

// inspect reads and verifies a whole bbolt file. It checks the page structure, that indexes are
// contiguous, and the CRC of each entry and stable value.
func inspect(path string) (*inspectResult, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, diskError(path, "open log store: %w", err)
	}
	defer f.Close()
	// bbolt holds this lock while it has the file open for writing.
	if busy, err := datadir.LockShared(f); err != nil {
		return nil, diskError(path, "lock log store: %w", err)
	} else if busy {
		return nil, diskError(path, "the log store is in use by another process: stop it, or give this master its own --data-dir")
	}
	info, err := f.Stat()
	if err != nil {
		return nil, diskError(path, "open log store: %w", err)
	}
	if !info.Mode().IsRegular() {
		return nil, diskError(path, "the log store is not a file: choose another --data-dir")
	}
	in := inspector{fileBytes: info.Size(), stable: map[string][]byte{}}
	in.decoder = codec.NewDecoderBytes(nil, &codec.MsgpackHandle{})
	if err := recoverAsError(func() error { return in.run(f) }); err != nil {
		return nil, diskError(path, "check log store: %w", err)
	}
	return &in.inspectResult, nil
}

type inspector struct {
	inspectResult
	decoder *codec.Decoder
	log     raft.Log // reused for every entry
}

func (in *inspector) run(f *os.File) error {
	p, err := newPageWalker(f, in.fileBytes)
	if err != nil {
		return err
	}
	buckets := 0
	err = p.walk(p.root, 0, nil, nil, func(key, value []byte, isBucket bool) error {
		buckets++
		switch {
		case isBucket && string(key) == "logs":
			return p.walkBucket(value, in.checkEntry)
		case isBucket && string(key) == "conf":
			return p.walkBucket(value, in.checkStableValue)
		default:
			return fmt.Errorf("unexpected bucket %q: %w", key, errDamaged)
		}
	})
	if err != nil {
		return err
	}
	if buckets != 2 {
		return fmt.Errorf("%d buckets, want logs and conf: %w", buckets, errDamaged)
	}
	in.usedBytes = p.usedBytes()
	return nil
}

// checkEntry verifies one element of the logs bucket.
func (in *inspector) checkEntry(key, value []byte, isBucket bool) error {
	if isBucket || len(key) != 8 {
		return fmt.Errorf("unexpected key %x among the entries: %w", key, errDamaged)
	}
	index := binary.BigEndian.Uint64(key)
	if !in.span.empty() && index != in.span.last()+1 {
		return fmt.Errorf("entry %d is missing, after %d comes %d: %w", in.span.last()+1, in.span.last(), index, errDamaged)
	}
	if index == 0 {
		return fmt.Errorf("entry 0: %w", errDamaged)
	}
	in.log = raft.Log{Data: in.log.Data[:0], Extensions: in.log.Extensions[:0]}
	in.decoder.ResetBytes(value)
	if err := in.decoder.Decode(&in.log); err != nil {
		return fmt.Errorf("entry %d cannot be decoded: %w: %w", index, err, errDamaged)
	}
	if in.log.Index != index {
		return fmt.Errorf("entry %d says it is entry %d: %w", index, in.log.Index, errDamaged)
	}
	if err := verifyChecksum(&in.log); err != nil {
		return fmt.Errorf("%w: %w", err, errDamaged)
	}
	in.span.add(index, entrySize(&in.log))
	if in.log.Type == raft.LogConfiguration {
		in.configIndex = index
	}
	return nil
}

// checkStableValue verifies one element of the conf bucket.
func (in *inspector) checkStableValue(key, value []byte, isBucket bool) error {
	if isBucket {
		return fmt.Errorf("unexpected bucket %q among the stable values: %w", key, errDamaged)
	}
	v, err := decodeStable(key, value)
	if err != nil {
		return fmt.Errorf("%w: %w", err, errDamaged)
	}
	in.stable[string(key)] = bytes.Clone(v)
	return nil
}
