package exit

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// The default ports of a master.
const GRPCPort, HTTPPort = 7400, 7402

// ClassifyClientError returns the exit code and hint for an error from the SDK, or nil if err is
// not from the SDK.
func ClassifyClientError(err error) *Failure {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return responseFailure(e, err)
	}
	if errors.Is(err, client.ErrUncertain) { // whatever the call's last try has met
		return &Failure{Deadline, err, "taskraft task list\ncheck whether the call took effect; --request-id makes a submit safe to retry"}
	}
	if known, ok := ReasonExits[leaderconn.Reason(err)]; ok { // a worker returns plain gRPC errors
		return &Failure{known.Code, stripGRPCPrefix(err), known.Try}
	}
	switch code := status.Code(err); {
	case errors.Is(err, client.ErrNotTrusted), code == codes.Unauthenticated:
		return Untrusted(stripGRPCPrefix(err))
	case code == codes.PermissionDenied:
		return NotAllowed(stripGRPCPrefix(err))
	case errors.Is(err, client.ErrNoMaster):
		return unreachableFailure(err, "set --masters to the masters' --grpc-addr or --advertise-grpc addresses, or to the https:// URL of a proxy that passes WebSockets")
	case errors.Is(err, client.ErrNoLeader):
		return unreachableFailure(err, "taskraft cluster status")
	}
	return nil
}

var httpPortErrorPattern = regexp.MustCompile(`([^ (]+):(\d+) answers HTTP, not gRPC`)

// unreachableFailure returns the failure for not finding a leader. If the error shows that the user
// gave a master's HTTP port, hint is replaced by a suggestion to run the command again with the
// gRPC port. That port is guessed from the distance between the default ports.
func unreachableFailure(err error, hint string) *Failure {
	if found := httpPortErrorPattern.FindStringSubmatch(err.Error()); found != nil {
		port, _ := strconv.Atoi(found[2]) // the pattern matches only digits
		hint = fmt.Sprintf("{same} --masters %s:%d", found[1], port-(HTTPPort-GRPCPort))
	}
	return &Failure{NoLeader, err, hint}
}

// stripGRPCPrefix removes "rpc error: code = … desc = " from an error's text.
func stripGRPCPrefix(err error) error {
	text := err.Error()
	if i := strings.Index(text, "rpc error: "); i >= 0 {
		if _, desc, ok := strings.Cut(text[i:], " desc = "); ok {
			text = text[:i] + desc
		}
	}
	return errors.New(text)
}

// ReasonExits maps the reason codes of the masters' errors to exit codes and hints.
var ReasonExits = map[string]struct {
	Code int
	Try  string
}{
	reason.InvalidField:      {Usage, "{help}"},
	reason.TLSOnly:           {NotTrusted, LoginHint},
	reason.NoClusterKey:      {NotTrusted, LoginHint},
	reason.TokenExpired:      {NotTrusted, "get a new JWT, and check that its token file is being renewed"},
	reason.OtherUser:         {NotTrusted, "run this as the masters' user, give them a cluster key, or start them with --same-user=false"},
	reason.CrossOrigin:       {Error, "remove the Origin header"},
	reason.LockRefused:       {Conflict, "taskraft cluster health"},
	reason.NotLeader:         {NoLeader, "taskraft cluster status"},
	reason.NoLeader:          {NoLeader, "taskraft cluster status"},
	reason.Stopping:          {NoLeader, "taskraft cluster status"},
	reason.OutcomeUnknown:    {Deadline, "taskraft task list\ncheck whether the call took effect"},
	reason.Overloaded:        {Error, "retry in a moment"},
	reason.DiskLow:           {Error, "taskraft cluster status\nfree disk space on the masters"},
	reason.MemoryLow:         {Error, "taskraft queue list\npurge tasks that you do not need, shorten an --idempotency-window, or give the masters more memory"},
	reason.BlobsFull:         {Error, "taskraft cluster retention\ntaskraft task list --state DEAD,CANCELLED"},
	reason.NoBlob:            {Conflict, "run the command again, with the payload itself instead of payload_blob"},
	reason.BlobGone:          {NotFound, "to keep large values longer, archive the queue with its payloads, and give the archive room: see taskraft archive status"},
	reason.LargeValue:        {Conflict, "send the header Taskraft-Blobs: 1, and check that no proxy removes it"},
	reason.AttemptEnded:      {Conflict, "stop the attempt: its task has finished or runs elsewhere"},
	reason.RequestIDConflict: {Conflict, "use a new --request-id, or send the same content as the first time"},
	reason.RequestIDsFull:    {Error, "submit without --request-id, or retry later"},
	reason.QueuesFull:        {Error, "taskraft queue list"},
	reason.CallIDReused:      {Conflict, "run the command again"},
	reason.CallForgotten:     {Conflict, "taskraft task list\ncheck whether the call took effect"},
	reason.QueueInUse:        {Conflict, "taskraft queue get {arg}\npurge the queue and delete its schedules first; --records also deletes its finished tasks"},
	reason.ParentFailed:      {Conflict, "{same} --at-once\nor retry the parent task if it is still there, which also retries this task"},
	reason.TooManyCalls:      {Error, "make fewer concurrent calls"},
	reason.TaskNotFound:      {NotFound, "taskraft task list"},
	reason.Forgotten:         {NotFound, "to keep records longer, raise --retain, or the queue's --retain-count and --retain-bytes"},
	reason.NotTerminal:       {Conflict, "taskraft task get {arg}"},
	reason.ParentNotFound:    {NotFound, "taskraft task list"},
	reason.BatchNotFound:     {NotFound, "taskraft batch list"},
	reason.BatchTooLarge:     {Usage, "split the tasks into several batches"},
	reason.BatchesFull:       {Error, "taskraft batch list"},
	reason.StagingFull:       {Error, "retry in a moment"},
	reason.RetriesFull:       {Error, "retry in a moment"},
	reason.Abandoned:         {Conflict, "taskraft task get {arg}\nthat command names the workflow; add --at-once to run the task regardless"},
	reason.Compensated:       {Conflict, "taskraft task get {arg}\nthat command lists the steps"},
	reason.Outdated:          {Conflict, "taskraft task get {arg}\nthat command names the newer task"},
	reason.KeyAmbiguous:      {Conflict, "add --queue or --kind"},
	reason.NeverRuns:         {Conflict, "taskraft task get {arg}"},
	reason.StepsRecorded:     {Conflict, "taskraft task get {arg}\nthat command lists the steps; then add --from STEP, --from-start or --keep-steps"},
	reason.NotChangeable:     {Conflict, "taskraft task get {arg}"},
	reason.RequestRejected:   {Conflict, ""},
	reason.NoAnswer:          {Conflict, "taskraft task get {arg}"},
	reason.StepNotFound:      {NotFound, "taskraft task get {arg}"},
	reason.NotBroadcast:      {Conflict, "taskraft task get {arg}"},
	reason.QueueNotFound:     {NotFound, "taskraft queue list"},
	reason.ScheduleNotFound:  {NotFound, "taskraft schedule list"},
	reason.ScheduleExists:    {Conflict, "taskraft schedule get {arg}\n{same} --replace"},
	reason.SchedulesFull:     {Error, "taskraft schedule list\ndelete schedules that you no longer need"},
	reason.ScheduleBusy:      {Conflict, "taskraft schedule get {arg}"},
	reason.MemberNotFound:    {NotFound, "taskraft cluster members"},
	reason.MemberExists:      {Conflict, "taskraft cluster members\nuse --replace if the existing member's data is lost"},
	reason.MemberUnreachable: {Conflict, "check the new master's log, and that the leader can reach its --advertise-raft address"},
	reason.MemberRefused:     {Conflict, "start the new master with an empty data directory"},
	reason.ChangeUnderWay:    {Conflict, "taskraft cluster health\nretry when every master is a voter and has the history"},
	reason.QuorumAtRisk:      {Conflict, "taskraft cluster health\nrestart the masters that are down, or add a master first"},
	reason.LevelRefused:      {Conflict, ""}, // its message says whether to upgrade or to finalize
	reason.NotEmpty:          {Conflict, "restore into a newly formed cluster"},
	reason.BadBackup:         {Data, "taskraft snapshot verify {arg}"},
	reason.Compacted:         {Conflict, "taskraft events --since oldest"},
	reason.NoSuccessor:       {Conflict, "taskraft cluster health"},
	reason.WorkerIDInUse:     {Conflict, "choose another --id, or stop the worker that is using it"},
	reason.BootReplaced:      {Conflict, "choose another --id: a newer process has taken this id, or the worker was removed"},
	reason.WorkerNotFound:    {NotFound, "taskraft worker list --gone"},
	reason.PushesFull:        {Error, "remove push workers that no longer exist with taskraft worker remove"},
	reason.WorkerBusy:        {Conflict, "taskraft worker drain {arg} --wait\n{same} --force"},
}

// responseFailure classifies a master's error response e, which err wraps, by its reason or else by
// its gRPC code.
func responseFailure(e *client.Error, err error) *Failure {
	// The task's record is gone. If it was archived or deleted, replace the usual hint, because a
	// longer retention would not have helped.
	if e.Reason == reason.Forgotten {
		switch e.Metadata[reason.MetaRecord] {
		case reason.RecordArchived:
			return &Failure{NotFound, err, "taskraft task get " + e.Metadata["id"]}
		case reason.RecordDeleted:
			return &Failure{NotFound, err, "taskraft task list"}
		}
	}
	if known, ok := ReasonExits[e.Reason]; ok {
		return &Failure{known.Code, err, known.Try}
	}
	switch e.Code {
	case codes.InvalidArgument:
		return &Failure{Usage, err, "{help}"}
	case codes.Unauthenticated:
		return Untrusted(err)
	case codes.PermissionDenied:
		return NotAllowed(err)
	case codes.NotFound:
		return &Failure{NotFound, err, ""}
	case codes.AlreadyExists, codes.FailedPrecondition, codes.Aborted:
		return &Failure{Conflict, err, ""}
	case codes.Unavailable:
		return &Failure{NoLeader, err, "taskraft cluster status"}
	case codes.DeadlineExceeded:
		return &Failure{Deadline, err, "retry with a longer --call-timeout"}
	}
	return &Failure{Error, err, ""}
}

// LoginHint is the hint for a caller that has not authenticated.
const LoginHint = "taskraft login\nlog in with a token, or set --cluster-key-file to the masters' key file"

// Untrusted returns the failure for an authentication error: either the masters rejected the
// caller, or the caller could not verify the masters.
func Untrusted(err error) *Failure {
	hint := LoginHint
	if strings.Contains(err.Error(), trust.PlaintextPrefix) {
		hint = "start the masters with --cluster-key-file, or connect without a key or token"
	}
	if strings.Contains(err.Error(), "login --sso") {
		hint = "taskraft login --sso URL"
	}
	return ExtractHint(NotTrusted, err, hint)
}

// NotAllowed returns the failure for a call that the caller's token does not permit.
func NotAllowed(err error) *Failure {
	hint := "taskraft whoami\nan administrator can grant roles with taskraft token allow"
	if strings.Contains(err.Error(), "it takes the cluster key itself") {
		hint = "set --cluster-key-file to the masters' key file"
	}
	return ExtractHint(Conflict, err, hint)
}

// ExtractHint returns a failure with the given code. If the error's text ends with a suggested
// taskraft command, that command becomes the hint. Otherwise the hint parameter is used.
func ExtractHint(code int, err error, hint string) *Failure {
	if text, command, found := strings.Cut(err.Error(), ": taskraft "); found {
		return &Failure{code, errors.New(text), "taskraft " + command}
	}
	return &Failure{code, err, hint}
}

// HasReason reports whether the masters rejected a call for a reason of rpc/reason.
func HasReason(err error, code string) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Reason == code
}
