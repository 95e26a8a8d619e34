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

const unfinishedSuffix = segment.UnfinishedSuffix

// fileWriter appends blocks to an archive file.
type fileWriter struct {
	f *os.File
	fileSummary
	entries          []blockInfo
	size, syncedSize int64
	writeBehind      datadir.WriteBehind
	beforeWrite      func() error // Config.BeforeWrite
	buf              []byte
}

// newPath returns an unused path for a new file. The file's name includes from, which is a record
// number. Callers cannot race for a path, because only one goroutine writes a given record.
func (a *Archive) newPath(series fsm.Series, from uint64) string {
	for n := 0; ; n++ {
		path := filepath.Join(a.cfg.Dir, fmt.Sprintf("%s-%020d-%d%s", seriesNames[series], from, n, fileSuffix))
		// Any error counts as "not found". If the cause is different, createFile reports it.
		if _, err := os.Lstat(path); err != nil {
			return path
		}
	}
}

func (a *Archive) createFile(path string, from uint64) (*fileWriter, error) {
	if err := os.MkdirAll(a.cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	o := &fileWriter{f: f, beforeWrite: a.cfg.BeforeWrite}
	if err := o.write(fileFormat.AppendHeader(nil, segment.Header{Owner: a.cfg.Owner, From: from})); err != nil {
		o.discard()
		return nil, err
	}
	return o, nil
}

func (w *fileWriter) write(b []byte) error {
	if w.beforeWrite != nil {
		if err := w.beforeWrite(); err != nil {
			return err
		}
	}
	if _, err := w.f.WriteAt(b, w.size); err != nil {
		return err
	}
	w.size += int64(len(b))
	w.writeBehind.NotifySize(w.f, w.size)
	return nil
}

// appendRecords appends a block that holds a batch's records. If codec is nil, they are not
// compressed.
func appendRecords(to []byte, b *recordBatch, codec *segment.Codec) []byte {
	start := len(to)
	to = segment.BeginBlock(to)
	if codec == nil {
		to = append(append(to, kindRaw), b.raw...)
	} else {
		to = codec.Compress(append(to, kindZstd), b.raw)
	}
	segment.EndBlock(to[start:], uint32(b.count), b.From, b.To)
	return to
}

// add writes a batch as a filter block and a block of records.
func (w *fileWriter) add(b *recordBatch, codec *segment.Codec) error {
	buf := appendBloom(b.blockInfo.append(append(segment.BeginBlock(w.buf[:0]), kindFilter)), b.keys.keys)
	segment.EndBlock(buf, 0, b.From, b.To)
	e, filterSize := b.blockInfo, len(buf)
	e.filterAt, e.recordsAt = w.size, w.size+int64(filterSize)
	buf = appendRecords(buf, b, codec)
	if cap(buf) <= 4*maxBatchBytes {
		w.buf = buf
	}
	if err := w.write(buf); err != nil {
		return err
	}
	w.fileSummary.add(&e, buf[filterSize+segment.BlockHeaderSize])
	w.entries = append(w.entries, e)
	return nil
}

func (w *fileWriter) sync() error {
	if w.syncedSize == w.size {
		return nil
	}
	err := w.f.Sync()
	if dir := filepath.Dir(w.f.Name()); err == nil && w.syncedSize == 0 {
		parent := filepath.Dir(dir) // the parent may also be newly created
		err = errors.Join(datadir.SyncDir(dir), datadir.SyncDir(parent), datadir.SyncDir(filepath.Dir(parent)))
	}
	w.syncedSize = w.size
	return err
}

// close writes the file's trailer, syncs the file and closes it.
func (w *fileWriter) close() error {
	directory := segment.Block{Body: []byte{kindDirectory}}
	for i := range w.entries {
		e := &w.entries[i]
		directory.Body = e.append(appendNumbers(directory.Body, uint64(e.filterAt), uint64(e.recordsAt)))
	}
	sum := segment.Block{Body: w.fileSummary.append([]byte{kindSummary})}
	end := segment.Block{From: uint64(w.size), To: uint64(w.size + directory.Size()), Body: []byte{kindEnd}}
	err := w.write(end.Append(sum.Append(directory.Append(nil))))
	if err == nil {
		err = w.sync()
	}
	return errors.Join(err, w.f.Close())
}

// discard closes and removes the file. If the removal fails, the next start cleans up.
func (w *fileWriter) discard() {
	_ = w.f.Close()
	_ = os.Remove(w.f.Name())
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
