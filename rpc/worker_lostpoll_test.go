package rpc_test

import "testing"

// If the response with an assignment was lost, or went to a late request, the next poll repeats the
// assignment. It does not repeat one that the worker lists as held.
func TestPollRepeatsUnlistedAssignments(t *testing.T) {
	m := startMaster(t)
	for range 2 {
		submit(t, m, &spec{})
	}
	lost := pullTask(t, m, "w1", 1, "default")
	again := pullTask(t, m, "w1", 2, "default")
	if again.GetTask() != lost.GetTask() || again.GetFence() != lost.GetFence() || again.GetAttempt() != 1 {
		t.Fatalf("the next poll got %v, want %v", again, lost)
	}
	if other := pullTask(t, m, "w1", 3, "default", lost.GetFence()); other.GetTask() == lost.GetTask() {
		t.Errorf("what the worker lists was given again: %v", other)
	}
}
