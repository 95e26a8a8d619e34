package fsmpb

import (
	"crypto/sha256"
	"encoding/binary"
)

// ChildSpecs returns the specs of the child tasks that the waits start.
func ChildSpecs(waits []*Park) (specs []*TaskSpec) {
	for _, p := range waits {
		if p.GetCall() != nil {
			specs = append(specs, p.GetCall())
		}
	}
	return specs
}

// HashCalls returns the fingerprint of the child task calls among the waits, as stored in
// Deferral.Calls. It is a sum over the calls' names, so it does not depend on their order, and
// callers can add and subtract fingerprints.
func HashCalls(waits []*Park) (sum uint64) {
	for _, p := range waits {
		if p.GetCall() != nil {
			hash := sha256.Sum256([]byte(p.GetName()))
			sum += binary.BigEndian.Uint64(hash[:])
		}
	}
	return sum
}

// Calls returns the specs of the child tasks that a report submits when it suspends its attempt.
func (x *Failure) Calls() []*TaskSpec {
	if x.GetPark() != nil {
		return ChildSpecs([]*Park{x.GetPark()})
	}
	return ChildSpecs(x.GetSuspend().GetStart())
}
