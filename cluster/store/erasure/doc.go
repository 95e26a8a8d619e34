// Package erasure tells which tasks were deleted, for the places outside the state machine that keep text from
// them: the event log and the dashboard's history of errors.
package erasure
