package backup

import (
	"crypto/sha256"
	"hash"
	"slices"
)

// StreamVerifier checks a backup whose bytes pass by, on their way to where they cannot be read again.
type StreamVerifier struct {
	prefix []byte // as much as the head may take
	tail   []byte // may be the trailer, which is in no sum
	sum    hash.Hash
	size   int64
}

// NewStreamVerifier returns a Passing for one backup.
func NewStreamVerifier() *StreamVerifier { return &StreamVerifier{sum: sha256.New()} }

// Write takes the next bytes. It never fails.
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

// Finish says what the backup holds, and its size in bytes, once all of it has passed. Errors:
// ErrNotBackup, ErrDamaged, ErrNewer.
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
