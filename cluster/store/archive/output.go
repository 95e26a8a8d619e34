package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

const unfinished = segment.UnfinishedSuffix

// output is a file that is being written.
type output struct {
	f *os.File
	summary
	entries      []entry
	size, synced int64
	behind       datadir.WriteBehind
	before       func() error // Config.BeforeWrite
	buf          []byte
}

// newPath returns an unused name for a file that begins with a record. Only one goroutine has that record.
func (a *Archive) newPath(series fsm.Series, from uint64) string {
	for n := 0; ; n++ {
		path := filepath.Join(a.cfg.Dir, fmt.Sprintf("%s-%020d-%d%s", seriesNames[series], from, n, suffix))
		if _, err := os.Lstat(path); err != nil { // creating it reports other errors
			return path
		}
	}
}

func (a *Archive) create(path string, from uint64) (*output, error) {
	if err := os.MkdirAll(a.cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	o := &output{f: f, before: a.cfg.BeforeWrite}
	if err := o.write(format.AppendHeader(nil, segment.Header{Owner: a.cfg.Owner, From: from})); err != nil {
		o.discard()
		return nil, err
	}
	return o, nil
}

func (o *output) write(b []byte) error {
	if o.before != nil {
		if err := o.before(); err != nil {
			return err
		}
	}
	if _, err := o.f.WriteAt(b, o.size); err != nil {
		return err
	}
	o.size += int64(len(b))
	o.behind.NotifySize(o.f, o.size)
	return nil
}

// appendRecords appends the block with a batch's records. Without a codec they stay uncompressed.
func appendRecords(to []byte, b *batch, codec *segment.Codec) []byte {
	start := len(to)
	if to = segment.BeginBlock(to); codec == nil {
		to = append(append(to, kindRaw), b.raw...)
	} else {
		to = codec.Compress(append(to, kindZstd), b.raw)
	}
	segment.EndBlock(to[start:], uint32(b.count), b.From, b.To)
	return to
}

// add writes a batch.
func (o *output) add(b *batch, codec *segment.Codec) error {
	buf := appendBloom(b.entry.append(append(segment.BeginBlock(o.buf[:0]), kindFilter)), b.keys.keys)
	segment.EndBlock(buf, 0, b.From, b.To)
	e, filterSize := b.entry, len(buf)
	e.filterAt, e.recordsAt = o.size, o.size+int64(filterSize)
	buf = appendRecords(buf, b, codec)
	if cap(buf) <= 4*batchBytes {
		o.buf = buf
	}
	if err := o.write(buf); err != nil {
		return err
	}
	o.summary.add(&e, buf[filterSize+segment.BlockHeaderSize])
	o.entries = append(o.entries, e)
	return nil
}

func (o *output) sync() error {
	if o.synced == o.size {
		return nil
	}
	err := o.f.Sync()
	if dir := filepath.Dir(o.f.Name()); err == nil && o.synced == 0 {
		parent := filepath.Dir(dir) // it may be as new as dir
		err = errors.Join(datadir.SyncDir(dir), datadir.SyncDir(parent), datadir.SyncDir(filepath.Dir(parent)))
	}
	o.synced = o.size
	return err
}

// close writes the end of the file, and makes it durable.
func (o *output) close() error {
	directory := segment.Block{Body: []byte{kindDirectory}}
	for i := range o.entries {
		e := &o.entries[i]
		directory.Body = e.append(appendNumbers(directory.Body, uint64(e.filterAt), uint64(e.recordsAt)))
	}
	sum := segment.Block{Body: o.summary.append([]byte{kindSummary})}
	end := segment.Block{From: uint64(o.size), To: uint64(o.size + directory.Size()), Body: []byte{kindEnd}}
	err := o.write(end.Append(sum.Append(directory.Append(nil))))
	if err == nil {
		err = o.sync()
	}
	return errors.Join(err, o.f.Close())
}

// discard removes the file. If that fails, the next start does it.
func (o *output) discard() {
	_ = o.f.Close()
	_ = os.Remove(o.f.Name())
}

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
