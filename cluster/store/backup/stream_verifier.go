package backup

import (
	"crypto/sha256"
	"hash"
	"slices"
)

// StreamVerifier verifies a backup while it is streamed to a destination that cannot be read back.
type StreamVerifier struct {
	prefix []byte // the first bytes, enough for the largest head
	tail   []byte // the last bytes, unhashed because they may be the trailer
	sum    hash.Hash
	size   int64
}

// NewStreamVerifier returns a verifier for one backup.
func NewStreamVerifier() *StreamVerifier { return &StreamVerifier{sum: sha256.New()} }

// Write consumes the next bytes of the backup. It never fails.
func (v *StreamVerifier) Write(b []byte) (int, error) {
	v.size += int64(len(b))
	if remaining := headerSize + maxHeadBytes - len(v.prefix); remaining > 0 {
		v.prefix = append(v.prefix, b[:min(remaining, len(b))]...)
	}
	v.tail = append(v.tail, b...)
	if before := len(v.tail) - sha256.Size; before > 0 {
		v.sum.Write(v.tail[:before])
		v.tail = slices.Delete(v.tail, 0, before)
	}
	return len(b), nil
}

// Finish verifies the backup after all of it has been written, and returns its Info and its size in
// bytes. It returns ErrNotBackup, ErrDamaged or ErrNewer.
func (v *StreamVerifier) Finish() (Info, int64, error) {
	end, err := parseHeader(v.prefix, v.size)
	if err == nil {
		err = compareSums(v.tail, v.sum.Sum(nil))
	}
	if err != nil {
		return Info{}, v.size, err
	}
	info, err := decodeInfo(v.prefix[:end])
	return info, v.size, err
}
