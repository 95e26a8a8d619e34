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

// Info describes a backup's contents and origin.
type Info struct {
	ClusterID string    `json:"cluster_id"`
	Master    string    `json:"master"`  // the master that wrote the backup
	Version   string    `json:"version"` // that master's binary version
	Level     uint32    `json:"level"`   // the state's feature level
	Index     uint64    `json:"index"`   // the last log entry included
	Term      uint64    `json:"term"`
	TakenAt   time.Time `json:"taken_at"`
}

const (
	magic         = "taskback"
	formatVersion = 1
	maxHeadBytes  = 64 << 10
	headerSize    = len(magic) + 2 + 4
	// maxWindowBytes limits the memory that a backup can make the zstd decoder allocate.
	maxWindowBytes = 64 << 20
)

var (
	// ErrNotBackup means that the file is not a backup.
	ErrNotBackup = errors.New("not a backup of a taskraft cluster")
	// ErrDamaged means that the file is truncated or corrupt.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNewer means that a newer version of Taskraft wrote the file.
	ErrNewer = errors.New("the backup was written by a newer version: upgrade this program")
)

// Write writes a backup of a state snapshot to w.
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

// File is the source of a backup, such as an os.File.
type File interface {
	io.ReaderAt
	io.Reader
	io.Seeker
}

// Archive is an open backup file whose checksum has been verified.
type Archive struct {
	Info Info
	Size int64
	body *io.SectionReader // the compressed state
}

// Open verifies a whole backup file and reads its head. It returns ErrNotBackup, ErrDamaged,
// ErrEncrypted, ErrNewer or an error from f.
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

// parseHeader checks the fixed-size header of a backup of the given size. It returns the offset at
// which the JSON-encoded Info that follows the header ends.
func parseHeader(prefix []byte, size int64) (int64, error) {
	if len(prefix) < headerSize || !bytes.HasPrefix(prefix, []byte(magic)) {
		return 0, ErrNotBackup
	}
	v := binary.BigEndian.Uint16(prefix[len(magic):])
	if v == encryptedFormatVersion {
		return 0, fmt.Errorf("%w: restore it with taskraft snapshot restore --backup-key-file", ErrEncrypted)
	}
	if v != formatVersion {
		return 0, fmt.Errorf("%w (format %d, this one reads %d)", ErrNewer, v, formatVersion)
	}
	n := int64(binary.BigEndian.Uint32(prefix[len(magic)+2:]))
	if n > maxHeadBytes || int64(headerSize)+n > size-sha256.Size {
		return 0, fmt.Errorf("%w: it ends early", ErrDamaged)
	}
	return int64(headerSize) + n, nil
}

// decodeInfo decodes the head. prefix must be the backup's bytes up to the end of the head.
func decodeInfo(prefix []byte) (Info, error) {
	var info Info
	if err := json.Unmarshal(prefix[headerSize:], &info); err != nil {
		return info, fmt.Errorf("%w: its head: %w", ErrDamaged, err)
	}
	return info, nil
}

// verifyChecksum compares the trailer, which starts at end, with the SHA-256 of the bytes before
// it.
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
		return fmt.Errorf("%w: checksum mismatch: stored %x, computed %x", ErrDamaged, want[:8], got[:8])
	}
	return nil
}

// LoadState builds the state machine, which verifies every block and count again. The backlog is
// moved to spill while it is read, as on a running master. If spill is nil, the backlog stays in
// memory. LoadState returns ErrDamaged, ErrNewer or the context's error.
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

// ctxReader is a reader that fails once its context is done.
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
