package backup

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/taskraft/taskraft/fsm"
)

// Info says what a backup holds.
type Info struct {
	ClusterID string    `json:"cluster_id"`
	Master    string    `json:"master"`  // who wrote it
	Version   string    `json:"version"` // of its program
	Level     uint32    `json:"level"`   // feature level of the table
	Index     uint64    `json:"index"`   // the last entry in it
	Term      uint64    `json:"term"`
	TakenAt   time.Time `json:"taken_at"`
}

const (
	magic         = "taskback"
	formatVersion = 1
	maxHeadBytes  = 64 << 10
	headerSize    = len(magic) + 2 + 4
	// maxWindowBytes bounds what the decoder may be made to allocate.
	maxWindowBytes = 64 << 20
)

var (
	// ErrNotBackup: the file is something else.
	ErrNotBackup = errors.New("not a backup of a taskraft cluster")
	// ErrDamaged: the file was cut off or changed.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNewer: a newer version of the program wrote it.
	ErrNewer = errors.New("the backup was written by a newer version: upgrade this program")
)

// Write writes a backup of a frozen table.
func Write(w io.Writer, info Info, state *fsm.Snapshot) error {
	head, err := json.Marshal(info)
	if err != nil {
		return err
	}
	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), 256<<10)
	b := binary.BigEndian.AppendUint16([]byte(magic), formatVersion)
	b = binary.BigEndian.AppendUint32(b, uint32(len(head)))
	if _, err := out.Write(append(b, head...)); err != nil {
		return err
	}
	z, err := zstd.NewWriter(out, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	plain := bufio.NewWriterSize(z, 256<<10)
	if _, err := state.WriteTo(plain); err != nil {
		return errors.Join(err, z.Close())
	}
	if err := errors.Join(plain.Flush(), z.Close(), out.Flush()); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// File is a backup to read from: os.File is one.
type File interface {
	io.ReaderAt
	io.Reader
	io.Seeker
}

// Archive is a backup whose checksum is right.
type Archive struct {
	Info Info
	Size int64
	body *io.SectionReader // the compressed table
}

// Open checks a whole file and reads its head. Errors: ErrNotBackup, ErrDamaged,
// ErrNewer, and the file's.
func Open(f File) (*Archive, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	header := make([]byte, headerSize)
	if n, err := f.ReadAt(header, 0); errors.Is(err, io.EOF) {
		header = header[:n]
	} else if err != nil {
		return nil, err
	}
	body, err := parseHeader(header, size)
	if err != nil {
		return nil, err
	}
	end := size - sha256.Size
	if err := verifyChecksum(f, end); err != nil {
		return nil, err
	}
	a := &Archive{Size: size, body: io.NewSectionReader(f, body, end-body)}
	head := make([]byte, body)
	if _, err := f.ReadAt(head, 0); err != nil {
		return nil, err
	}
	a.Info, err = decodeInfo(head)
	return a, err
}

// parseHeader returns where the head ends in a backup of so many bytes that begins so.
func parseHeader(prefix []byte, size int64) (int64, error) {
	if len(prefix) < headerSize || !bytes.HasPrefix(prefix, []byte(magic)) {
		return 0, ErrNotBackup
	}
	if v := binary.BigEndian.Uint16(prefix[len(magic):]); v != formatVersion {
		return 0, fmt.Errorf("%w (format %d, this one reads %d)", ErrNewer, v, formatVersion)
	}
	n := int64(binary.BigEndian.Uint32(prefix[len(magic)+2:]))
	if n > maxHeadBytes || int64(headerSize)+n > size-sha256.Size {
		return 0, fmt.Errorf("%w: it ends early", ErrDamaged)
	}
	return int64(headerSize) + n, nil
}

// decodeInfo reads the head at the end of a backup's first bytes.
func decodeInfo(prefix []byte) (Info, error) {
	var info Info
	if err := json.Unmarshal(prefix[headerSize:], &info); err != nil {
		return info, fmt.Errorf("%w: its head: %w", ErrDamaged, err)
	}
	return info, nil
}

// verifyChecksum compares the trailer with the bytes before end.
func verifyChecksum(f File, end int64) error {
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(f, 0, end)); err != nil {
		return err
	}
	want := make([]byte, sha256.Size)
	if _, err := f.ReadAt(want, end); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return compareSums(want, h.Sum(nil))
}

func compareSums(want, got []byte) error {
	if !bytes.Equal(got, want) {
		return fmt.Errorf("%w: checksum %x, its bytes have %x", ErrDamaged, want[:8], got[:8])
	}
	return nil
}

// LoadState builds the table, which checks all of it again: every block and count. The backlog goes to
// spill while it is read, as in a running master; with nil it stays in memory. Errors: ErrDamaged,
// ErrNewer, ctx's.
func (a *Archive) LoadState(ctx context.Context, spill *fsm.Spill) (*fsm.Machine, error) {
	if _, err := a.body.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	z, err := zstd.NewReader(a.body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindowBytes))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	m, err := spill.Restore(bufio.NewReaderSize(ctxReader{ctx, z}, 256<<10))
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, fsm.ErrNewer):
		return nil, fmt.Errorf("%w: %w", ErrNewer, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return m, nil
}

// ctxReader fails once its context has ended.
type ctxReader struct {
	ctx context.Context
	r   io.Reader
}

func (r ctxReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(b)
}
