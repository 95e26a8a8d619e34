package rpc

import "testing"

// SetBeforeRetryProposal sets beforeRetryProposal until the test finishes.
func SetBeforeRetryProposal(t *testing.T, hook func(id uint64)) {
	beforeRetryProposal.Store(&hook)
	t.Cleanup(func() { beforeRetryProposal.Store(nil) })
}
