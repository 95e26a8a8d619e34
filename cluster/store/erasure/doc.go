// Package erasure tracks which tasks were deleted. It serves the stores outside the state machine
// that retain text from tasks: the event log and the dashboard's error history.
package erasure
