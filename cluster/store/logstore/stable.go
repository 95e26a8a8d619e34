package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// The keys that Raft uses for its stable values (see its raft.go).
var (
	keyCurrentTerm = []byte("CurrentTerm")
	keyVoteTerm    = []byte("LastVoteTerm")
	keyVoteCand    = []byte("LastVoteCand")
)

// This package's own keys.
var (
	// keyVote holds a vote: its term as 8 big-endian bytes, followed by its candidate.
	//
	// Raft stores a vote with two calls, SetUint64(LastVoteTerm) and Set(LastVoteCand). A crash
	// between them would pair the new term with the old candidate, which would then get the new
	// term's vote without a check of its log (hashicorp/raft#661). raft-boltdb commits each call
	// separately and does not expose its transactions. The store therefore buffers the term, and
	// the second call writes both as one value in one transaction.
	keyVote = []byte("LastVote")
	// keyOwner holds Config.Owner.
	keyOwner = []byte("taskraft/owner")
)

// Set stores a value durably.
func (s *Store) Set(key, value []byte) error {
	if !bytes.Equal(key, keyVoteCand) {
		return s.put(key, value)
	}
	s.voteMu.Lock()
	defer s.voteMu.Unlock()
	if s.pendingVoteTerm == nil {
		return s.guard.fail(errors.New("store vote: a candidate without a term"))
	}
	vote := append(binary.BigEndian.AppendUint64(nil, *s.pendingVoteTerm), value...)
	if err := s.put(keyVote, vote); err != nil {
		return err
	}
	s.pendingVoteTerm = nil
	return nil
}

// SetUint64 stores a number durably. The exception is a vote's term, which is buffered until Set
// stores its candidate (see keyVote).
func (s *Store) SetUint64(key []byte, value uint64) error {
	if !bytes.Equal(key, keyVoteTerm) {
		err := s.put(key, binary.BigEndian.AppendUint64(nil, value))
		if errors.Is(err, ErrClosed) {
			s.cfg.BeforeRaftPanic()
		}
		return err
	}
	if err := s.guard.blockIfFailed(); err != nil {
		return err
	}
	s.voteMu.Lock()
	defer s.voteMu.Unlock()
	s.pendingVoteTerm = &value
	return nil
}

func (s *Store) put(key, value []byte) error {
	return s.timedWrite("store "+string(key), func() error { return s.db.Set(key, addValueChecksum(key, value)) })
}

// Get returns a value, or nil if there is none. A vote's term and candidate change together, once
// both are durable.
func (s *Store) Get(key []byte) ([]byte, error) {
	if !bytes.Equal(key, keyVoteCand) {
		return s.get(key)
	}
	vote, err := s.get(keyVote)
	if err != nil || vote == nil {
		return nil, err
	}
	return vote[8:], nil
}

// GetUint64 returns a number, or 0 if there is none.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	if bytes.Equal(key, keyVoteTerm) {
		key = keyVote
	}
	value, err := s.get(key)
	if err != nil || value == nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

// LastVoteTerm returns the term of the last vote, or 0 if there is none.
func (s *Store) LastVoteTerm() (uint64, error) { return s.GetUint64(keyVoteTerm) }

// get reads a value and checks its CRC and length. A corrupt value is fatal.
func (s *Store) get(key []byte) (value []byte, err error) {
	err = s.guard.read(func() error {
		withChecksum, err := s.db.Get(key)
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		value, err = decodeStable(key, withChecksum)
		return err
	})
	if err != nil && !errors.Is(err, ErrClosed) {
		return nil, s.guard.fail(fmt.Errorf("read %s: %w", key, err))
	}
	return value, err
}

// decodeStable verifies a stable value and returns it without its CRC. The current term, the vote
// and the floor must have at least 8 bytes.
func decodeStable(key, withChecksum []byte) ([]byte, error) {
	value, err := verifyValue(key, withChecksum)
	if err != nil {
		return nil, err
	}
	if (bytes.Equal(key, keyVote) || bytes.Equal(key, keyCurrentTerm) || bytes.Equal(key, keyFloor)) && len(value) < 8 {
		return nil, fmt.Errorf("stable value %q has %d bytes, want ≥ 8", key, len(value))
	}
	return value, nil
}
