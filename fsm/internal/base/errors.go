package base

import (
	"errors"
	"fmt"
	"hash/crc32"
)

// ErrNewer is returned for an entry or snapshot that a newer version has written. The master must
// stop without applying it, and needs an upgrade.
var ErrNewer = errors.New("written by a newer version: upgrade this node")

// ErrCorrupt is returned for bytes that no version could have written.
var ErrCorrupt = errors.New("corrupt")

// ErrInconsistent is returned for a snapshot whose checksums are correct, but whose records
// contradict each other. It wraps ErrCorrupt.
var ErrInconsistent = fmt.Errorf("inconsistent: %w", ErrCorrupt)

// Castagnoli is the table for the CRC32C checksums of snapshots and blocks.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)
