// Package blobref formats and parses blob references, which identify a blob in messages by its
// SHA-256 and size. It also defines the limits on blobs.
package blobref

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

const (
	// Header is the HTTP header or gRPC metadata by which a caller announces that it can download blobs.
	Header = "taskraft-blobs"
	// MaxSize is the size of the largest value in bytes.
	MaxSize = 16 << 20
	// MaxSealedSize is MaxSize plus an allowance for the overhead of encryption.
	MaxSealedSize = MaxSize + 1<<10
	// MaxAttachments is how many blobs a submit or a completion can attach to a task.
	MaxAttachments = 256
)

// Of returns the reference of a value.
func Of(value []byte) string {
	sum := sha256.Sum256(value)
	return New(sum[:], len(value))
}

// New returns the reference of a value with this SHA-256 and size.
func New(sum []byte, size int) string { return hex.EncodeToString(sum) + "-" + strconv.Itoa(size) }

// Parse returns the hexadecimal SHA-256 and the size in a reference. It accepts only the canonical
// form that New returns, with a size that a blob can have.
func Parse(ref string) (digest string, size int, ok bool) {
	digest, digits, _ := strings.Cut(ref, "-")
	sum, _ := hex.DecodeString(digest)
	size, _ = strconv.Atoi(digits)
	if len(sum) != sha256.Size || size < 1 || size > MaxSealedSize || New(sum, size) != ref {
		return "", 0, false
	}
	return digest, size, true
}

// Size returns the size in a reference, or 0 if it is empty or malformed.
func Size(ref string) int {
	_, size, _ := Parse(ref)
	return size
}

// CheckSize returns an error that names the limit if a value is too large for a blob.
func CheckSize(size int, sealed bool) error {
	if size <= MaxSize || (sealed && size <= MaxSealedSize) {
		return nil
	}
	return fmt.Errorf("got %d bytes, want at most %d (16 MiB): store the data elsewhere, and pass its location", size, MaxSize)
}
