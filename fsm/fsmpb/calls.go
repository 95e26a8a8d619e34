package fsmpb

import (
	"crypto/sha256"
	"encoding/binary"
)

// ChildSpecs returns the tasks that waits call.
func ChildSpecs(waits []*Park) (specs []*TaskSpec) {
	for _, p := range waits {
		if p.GetCall() != nil {
			specs = append(specs, p.GetCall())
		}
	}
	return specs
}

// HashCalls identifies the set of calls among waits, as Deferral.Calls does.
func HashCalls(waits []*Park) (sum uint64) {
	for _, p := range waits {
		if p.GetCall() != nil {
			hash := sha256.Sum256([]byte(p.GetName()))
			sum += binary.BigEndian.Uint64(hash[:])
		}
	}
	return sum
}

// Calls returns the tasks that a report submits by suspending its attempt.
func (x *Failure) Calls() []*TaskSpec {
	if x.GetPark() != nil {
		return ChildSpecs([]*Park{x.GetPark()})
	}
	return ChildSpecs(x.GetSuspend().GetStart())
}
