package backup

import (
	"crypto/sha256"
	"hash"
	"slices"
)

// StreamVerifier checks a backup whose bytes pass by, on their way to where they cannot be read again.
type StreamVerifier struct {
	begin []byte // as much as the head may take
	last  []byte // may be the trailer, which is in no sum
	sum   hash.Hash
	size  int64
}

// NewStreamVerifier returns a Passing for one backup.
func NewStreamVerifier() *StreamVerifier { return &StreamVerifier{sum: sha256.New()} }

// Write takes the next bytes. It never fails.
func (p *StreamVerifier) Write(b []byte) (int, error) {
	p.size += int64(len(b))
	if room := headerSize + maxHead - len(p.begin); room > 0 {
		p.begin = append(p.begin, b[:min(room, len(b))]...)
	}
	p.last = append(p.last, b...)
	if before := len(p.last) - sha256.Size; before > 0 {
		p.sum.Write(p.last[:before])
		p.last = slices.Delete(p.last, 0, before)
	}
	return len(b), nil
}

// Finish says what the backup holds, and its size in bytes, once all of it has passed. Errors:
// ErrNotBackup, ErrDamaged, ErrNewer.
func (p *StreamVerifier) Finish() (Info, int64, error) {
	end, err := headEnd(p.begin, p.size)
	if err == nil {
		err = compareSums(p.last, p.sum.Sum(nil))
	}
	if err != nil {
		return Info{}, p.size, err
	}
	info, err := readInfo(p.begin[:end])
	return info, p.size, err
}
