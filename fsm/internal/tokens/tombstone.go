package tokens

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Tombstone records a token or secret that was revoked or rotated, or has expired, so that a client
// that still presents it can be told why it is rejected.
type Tombstone struct {
	Name string
	At   int64
	// By is the principal that removed the token or secret. If the token or secret has expired,
	// that principal is the leader.
	By      string
	Expired bool
	// Renewed means that the token continued with another secret. Only the secrets in IDs and Sums
	// were removed.
	Renewed bool
	IDs     [][16]byte
	Sums    [][32]byte
}

// NewTombstone returns a tombstone for a token's removed secrets. details supplies the time and the
// cause.
func NewTombstone(name string, secrets []Secret, details Tombstone) *Tombstone {
	details.Name = name
	for _, s := range secrets {
		details.IDs = append(details.IDs, s.ID)
		details.Sums = append(details.Sums, s.Sum)
	}
	return &details
}

// hash hashes all fields of the tombstone.
func (t *Tombstone) hash() base.Hash {
	h := base.Hash(1).Text(t.Name).Word(uint64(t.At)).Text(t.By).Word(base.Bit(t.Expired) | base.Bit(t.Renewed)<<1)
	for _, id := range t.IDs {
		h = h.Bytes(id[:])
	}
	for _, sum := range t.Sums {
		h = h.Bytes(sum[:])
	}
	return h
}

// Tombstones returns the tombstones, oldest first. The caller must not change them.
func (t *Table) Tombstones() []*Tombstone { return t.tombstones }

// RemovedWithID returns the tombstone of the secret with this key ID, or nil.
func (t *Table) RemovedWithID(id [16]byte) *Tombstone { return t.tombstoneByID[id] }

// RemovedWithSum returns the tombstone of the credential with this SHA-256, or nil.
func (t *Table) RemovedWithSum(sum [32]byte) *Tombstone { return t.tombstoneBySum[sum] }

// AddTombstone appends a tombstone, which must be the newest. If the table already has
// base.MaxTokens tombstones, it drops the oldest.
func (t *Table) AddTombstone(tombstone *Tombstone) {
	if len(t.tombstones) >= base.MaxTokens {
		t.dropOldestTombstone()
	}
	t.tombstones = append(t.tombstones, tombstone)
	for _, id := range tombstone.IDs {
		t.tombstoneByID[id] = tombstone
	}
	for _, sum := range tombstone.Sums {
		t.tombstoneBySum[sum] = tombstone
	}
	t.contentHash += tombstone.hash()
}

func (t *Table) dropOldestTombstone() {
	oldest := t.tombstones[0]
	t.tombstones = slices.Delete(t.tombstones, 0, 1)
	for _, id := range oldest.IDs {
		if t.tombstoneByID[id] == oldest {
			delete(t.tombstoneByID, id)
		}
	}
	for _, sum := range oldest.Sums {
		if t.tombstoneBySum[sum] == oldest {
			delete(t.tombstoneBySum, sum)
		}
	}
	t.contentHash -= oldest.hash()
}

// DropExpiredTombstones drops the tombstones that are at least base.KeepRemovedToken old.
func (t *Table) DropExpiredTombstones(now int64) {
	for len(t.tombstones) > 0 && base.AddTime(t.tombstones[0].At, base.KeepRemovedToken) <= now {
		t.dropOldestTombstone()
	}
}
