package auth

import (
	"encoding/binary"
	"time"
)

const handoverPurpose = "handover 1"

// HandoverProof returns a value that an open page passes on with its form input when it moves to
// another master. The input travels in a URL, so without a proof any link could fill in the hidden
// fields of another user's form. The proof grants no access.
//
// Without a cluster key the proof is the cluster's id, which only callers with full access know.
func (a *Authenticator) HandoverProof(c *Caller, clusterID string) string {
	if a.cfg.Negotiator == nil {
		return clusterID
	}
	b := binary.BigEndian.AppendUint64(nil, c.tokenNumber())
	b = binary.BigEndian.AppendUint64(b, uint64(time.Now().Add(sessionTTL).Unix()))
	proof, _ := a.cfg.Negotiator.Encrypt(handoverPurpose, b) // on error the proof is "", which no master accepts
	return proof
}

// AcceptsHandover reports whether proof comes from HandoverProof for a caller with the token of c,
// and has not expired.
func (a *Authenticator) AcceptsHandover(c *Caller, clusterID, proof string) bool {
	if a.cfg.Negotiator == nil {
		return proof != "" && proof == clusterID
	}
	b, err := a.cfg.Negotiator.Decrypt(handoverPurpose, proof)
	return err == nil && len(b) == 16 && binary.BigEndian.Uint64(b) == c.tokenNumber() && time.Now().Unix() <= int64(binary.BigEndian.Uint64(b[8:]))
}

// tokenNumber returns the number of the caller's token, or 0 for a caller with full access.
func (c *Caller) tokenNumber() uint64 {
	if c.Token == nil {
		return 0
	}
	return c.Token.Number
}
