package base

import (
	"errors"
	"fmt"
	"hash/crc32"
)

// ErrNewer is returned for an entry or snapshot that a newer version wrote: the
// node must stop before applying it ("upgrade this node").
var ErrNewer = errors.New("written by a newer version: upgrade this node")

// ErrCorrupt is returned for bytes that no version has written.
var ErrCorrupt = errors.New("corrupt")

// ErrInconsistent is the ErrCorrupt for a snapshot whose checksums are correct, but whose records contradict each
// other.
var ErrInconsistent = fmt.Errorf("inconsistent: %w", ErrCorrupt)

// Castagnoli is the table for the CRC32C checksums of snapshots and blocks.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)
