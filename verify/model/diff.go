package model

import (
	"fmt"
	"slices"
	"strings"
)

// DiffResult describes the differences between two results, or returns "" if they are equal.
func DiffResult(have, want Result) string {
	var d diff
	diffField(&d, "outcome", have.Outcome, want.Outcome)
	diffList(&d, "outcomes", have.Outcomes, want.Outcomes)
	diffList(&d, "ids", have.IDs, want.IDs)
	diffList(&d, "got", have.Got, want.Got)
	diffList(&d, "aborts", have.Aborts, want.Aborts)
	diffField(&d, "session", have.Session, want.Session)
	diffField(&d, "batch", have.Batch, want.Batch)
	diffField(&d, "count", have.Count, want.Count)
	return d.String()
}

// DiffTask describes the differences between two tasks, or returns "" if they are equal.
func DiffTask(have, want Task) string {
	var d diff
	diffField(&d, "generation", have.Generation, want.Generation)
	diffField(&d, "state", have.State, want.State)
	diffField(&d, "queue", have.Queue, want.Queue)
	diffField(&d, "kind", have.Kind, want.Kind)
	diffField(&d, "payload", have.Payload, want.Payload)
	diffField(&d, "payload blob", have.PayloadBlob, want.PayloadBlob)
	diffField(&d, "result blob", have.ResultBlob, want.ResultBlob)
	diffList(&d, "attachments", have.Attachments, want.Attachments)
	diffField(&d, "revision", have.Revision, want.Revision)
	diffField(&d, "waits for room (S35)", have.Deferred, want.Deferred)
	diffField(&d, "program", have.Program, want.Program)
	diffField(&d, "priority", have.Priority, want.Priority)
	diffField(&d, "timeout", have.Timeout, want.Timeout)
	diffField(&d, "max attempts", have.MaxAttempts, want.MaxAttempts)
	diffField(&d, "back-off base", have.BackoffBase, want.BackoffBase)
	diffField(&d, "back-off max", have.BackoffMax, want.BackoffMax)
	diffField(&d, "retain", have.Retain, want.Retain)
	diffField(&d, "request id", have.RequestID, want.RequestID)
	diffField(&d, "key", have.Key, want.Key)
	diffField(&d, "unique key", have.Unique, want.Unique)
	diffField(&d, "unique until start", have.UntilStart, want.UntilStart)
	diffField(&d, "unique until resolved", have.UntilResolved, want.UntilResolved)
	diffField(&d, "queue of the unique key", have.KeyQueue, want.KeyQueue)
	diffField(&d, "saga (S58)", have.Saga, want.Saga)
	diffField(&d, "spared (S58)", have.Spared, want.Spared)
	diffField(&d, "cut off (S58)", have.CutOff, want.CutOff)
	diffField(&d, "state after a kill", have.AfterKill, want.AfterKill)
	diffField(&d, "has a successor", have.HasSuccessor, want.HasSuccessor)
	diffField(&d, "follows the queue's attempts", have.FollowsAttempts, want.FollowsAttempts)
	diffField(&d, "follows the queue's back-off base", have.FollowsBackoffBase, want.FollowsBackoffBase)
	diffField(&d, "follows the queue's back-off max", have.FollowsBackoffMax, want.FollowsBackoffMax)
	diffField(&d, "has the default timeout", have.HasDefaultTimeout, want.HasDefaultTimeout)
	diffField(&d, "supervised", have.Supervised, want.Supervised)
	diffField(&d, "fence of the last progress", have.ProgressFence, want.ProgressFence)
	diffField(&d, "last progress", have.ProgressDone, want.ProgressDone)
	diffField(&d, "newer version", have.ReplacedBy, want.ReplacedBy)
	diffField(&d, "content type", have.ContentType, want.ContentType)
	diffField(&d, "self-fencing", have.SelfFence, want.SelfFence)
	diffField(&d, "batch", have.Batch, want.Batch)
	diffField(&d, "waiting", have.Waiting, want.Waiting)
	diffField(&d, "followed task", have.Follows, want.Follows)
	diffField(&d, "followed batch", have.FollowsBatch, want.FollowsBatch)
	diffField(&d, "schedule", have.Schedule, want.Schedule)
	diffField(&d, "maker", have.Maker, want.Maker)
	diffField(&d, "fire time", have.FireTime, want.FireTime)
	if !slices.Equal(have.GPUs, want.GPUs) {
		diffField(&d, "GPUs", fmt.Sprint(have.GPUs), fmt.Sprint(want.GPUs))
	}
	diffField(&d, "broadcast", have.Of, want.Of)
	diffField(&d, "worker that is meant", have.For, want.For)
	diffField(&d, "broadcast's deadline", have.Until, want.Until)
	diffField(&d, "targets", have.Targets, want.Targets)
	diffField(&d, "acked targets", have.Acked, want.Acked)
	diffField(&d, "failed targets", have.Failed, want.Failed)
	diffField(&d, "submitted", have.Submitted, want.Submitted)
	diffField(&d, "eligible", have.Eligible, want.Eligible)
	diffField(&d, "expires", have.Expires, want.Expires)
	diffField(&d, "time limit", have.LimitAt, want.LimitAt)
	diffField(&d, "finished", have.Finished, want.Finished)
	diffField(&d, "attempts", have.Attempts, want.Attempts)
	diffField(&d, "failures", have.Failures, want.Failures)
	diffField(&d, "crashes", have.Crashes, want.Crashes)
	diffField(&d, "solo crashes", have.Solo, want.Solo)
	diffField(&d, "fence", have.Fence, want.Fence)
	diffField(&d, "session", have.Session, want.Session)
	diffField(&d, "worker", have.Worker, want.Worker)
	diffField(&d, "boot", have.Boot, want.Boot)
	diffField(&d, "started", have.Started, want.Started)
	diffField(&d, "deadline", have.Deadline, want.Deadline)
	diffField(&d, "alone", have.Alone, want.Alone)
	diffField(&d, "redeemable", have.Redeemable, want.Redeemable)
	diffField(&d, "unconfirmed", have.Unconfirmed, want.Unconfirmed)
	diffField(&d, "stop cause", have.Stop, want.Stop)
	diffField(&d, "result", string(have.Result), string(want.Result))
	diffField(&d, "error", have.Error, want.Error)
	diffField(&d, "steps", have.Steps, want.Steps)
	diffField(&d, "reason", have.Reason, want.Reason)
	return d.String()
}

// DiffBatch describes the differences between two batches, or returns "" if they are equal.
func DiffBatch(have, want Batch) string {
	var d diff
	diffField(&d, "maker", have.Maker, want.Maker)
	diffField(&d, "first", have.First, want.First)
	diffField(&d, "total", have.Total, want.Total)
	diffField(&d, "committed", have.Committed, want.Committed)
	diffField(&d, "finished", have.Finished, want.Finished)
	diffField(&d, "cancelled", have.Cancelled, want.Cancelled)
	diffField(&d, "reason", have.Reason, want.Reason)
	diffField(&d, "holds results", have.HoldsResults, want.HoldsResults)
	for _, state := range []string{Scheduled, Ready, Running, Stopping, Succeeded, Dead, Cancelled} {
		diffField(&d, "number of "+state, have.Counts[state], want.Counts[state])
	}
	return d.String()
}

// DiffSchedule describes the differences between two schedules, or returns "" if they are equal.
func DiffSchedule(have, want Schedule) string {
	var d diff
	diffField(&d, "version", have.Version, want.Version)
	diffField(&d, "maker", have.Maker, want.Maker)
	diffField(&d, "paused", have.Paused, want.Paused)
	diffField(&d, "application", have.App, want.App)
	diffField(&d, "revision", have.Revision, want.Revision)
	diffField(&d, "declared name", have.DeclaredName, want.DeclaredName)
	diffField(&d, "overlap policy", have.Overlap, want.Overlap)
	diffField(&d, "dormant since", have.DormantSince, want.DormantSince)
	diffField(&d, "start", have.StartAt, want.StartAt)
	diffField(&d, "end", have.EndAt, want.EndAt)
	diffField(&d, "run at create", have.RunAtCreate, want.RunAtCreate)
	diffField(&d, "planned", have.Planned, want.Planned)
	diffField(&d, "next fire time", have.Next, want.Next)
	diffField(&d, "local time of the next run", have.Local, want.Local)
	diffField(&d, "decided up to", have.From, want.From)
	diffField(&d, "misfires in a row", have.InARow, want.InARow)
	diffField(&d, "last fire time", have.LastFire, want.LastFire)
	diffField(&d, "last task", have.LastTask, want.LastTask)
	diffField(&d, "fired", have.Fired, want.Fired)
	diffField(&d, "left out", have.LeftOut, want.LeftOut)
	diffField(&d, "overlapped", have.Overlapped, want.Overlapped)
	diffField(&d, "refused", have.Refused, want.Refused)
	diffField(&d, "history", fmt.Sprint(have.History), fmt.Sprint(want.History))
	diffField(&d, "last run", have.LastRun, want.LastRun)
	return d.String()
}

// DiffSweep describes the differences between two records of a bulk operation, or returns "" if
// they are equal. If the operation took several log entries, DiffSweep ignores its finish time. It
// then also ignores whether the operation itself or a concurrent command cancelled a task.
func DiffSweep(have, want Sweep) string {
	var d diff
	if want.spansEntries {
		have.Finished = want.Finished
		have.Cancelled = want.Cancelled
		have.Ended = want.Ended
		have.spansEntries = true
	}
	diffField(&d, "record", have, want)
	return d.String()
}

// DiffWorker describes the differences between two workers, or returns "" if they are equal.
func DiffWorker(have, want Worker) string {
	var d diff
	diffField(&d, "boot", have.Boot, want.Boot)
	diffField(&d, "last seen", have.Seen, want.Seen)
	diffField(&d, "drained", have.Drained, want.Drained)
	diffField(&d, "token", have.Token, want.Token)
	return d.String()
}

// DiffToken describes the differences between two tokens, or returns "" if they are equal.
func DiffToken(have, want Token) string {
	var d diff
	diffField(&d, "number", have.Number, want.Number)
	diffField(&d, "revision", have.Revision, want.Revision)
	diffField(&d, "number of lines", have.Lines, want.Lines)
	diffField(&d, "rate", have.Rate, want.Rate)
	diffField(&d, "issuer", have.Issuer, want.Issuer)
	diffField(&d, "subject", have.Subject, want.Subject)
	diffField(&d, "pattern", have.Pattern, want.Pattern)
	diffList(&d, "addresses", have.Addresses, want.Addresses)
	diffField(&d, "last login", have.LoginAt, want.LoginAt)
	diffList(&d, "claims", have.Claims, want.Claims)
	if !SameRoles(have.May, want.May) {
		diffList(&d, "roles", have.May, want.May)
	}
	return d.String()
}

// diff collects descriptions of differences.
type diff struct{ found []string }

func diffField[T comparable](d *diff, name string, have, want T) {
	if have != want {
		d.found = append(d.found, fmt.Sprintf("%s is %v, the model says %v", name, have, want))
	}
}

func diffList[T comparable](d *diff, name string, have, want []T) {
	if !slices.Equal(have, want) {
		d.found = append(d.found, fmt.Sprintf("%s are %v, the model says %v", name, have, want))
	}
}

func (d *diff) String() string { return strings.Join(slices.Clip(d.found), "; ") }
