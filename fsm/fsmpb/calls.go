package fsmpb

import (
	"crypto/sha256"
	"encoding/binary"
)

// CallsOf returns the tasks that waits call.
func CallsOf(waits []*Park) (specs []*TaskSpec) {
	for _, p := range waits {
		if p.GetCall() != nil {
			specs = append(specs, p.GetCall())
		}
	}
	return specs
}

// SumOfCalls identifies the set of calls among waits, as Deferral.Calls does.
func SumOfCalls(waits []*Park) (sum uint64) {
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
		return CallsOf([]*Park{x.GetPark()})
	}
	return CallsOf(x.GetSuspend().GetStart())
}
