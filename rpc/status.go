package rpc

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

const defaultRetryDelay = 100 * time.Millisecond

// statusError builds a status error with an ErrorInfo detail. For the codes that ask the caller to
// wait and retry, it also adds a RetryInfo, unless details already has one.
func statusError(code codes.Code, errReason, msg string, meta map[string]string, details ...protoadapt.MessageV1) error {
	all := append([]protoadapt.MessageV1{&errdetails.ErrorInfo{Reason: errReason, Domain: reason.Domain, Metadata: meta}}, details...)
	hasRetryInfo := slices.ContainsFunc(details, func(d protoadapt.MessageV1) bool { _, ok := d.(*errdetails.RetryInfo); return ok })
	if !hasRetryInfo && (code == codes.ResourceExhausted || code == codes.Unavailable) {
		all = append(all, &errdetails.RetryInfo{RetryDelay: durationpb.New(defaultRetryDelay)})
	}
	st, err := status.New(code, msg).WithDetails(all...)
	if err != nil {
		return status.Error(code, msg)
	}
	return st.Err()
}

// statusHeaderBytes estimates the size of a status in the headers of a response. The headers carry
// the message, in which each byte outside printable ASCII is escaped as three, and the whole status
// in base64.
func statusHeaderBytes(err error) int {
	st := status.Convert(err)
	// The extra 256 bytes allow for the header names, the status code and the response's other
	// headers.
	n := base64.RawStdEncoding.EncodedLen(proto.Size(st.Proto())) + 256
	for _, c := range []byte(st.Message()) {
		n++
		if c < ' ' || c > '~' || c == '%' {
			n += 2
		}
	}
	return n
}

// compactedError returns the status for a request for data that is older than the oldest retained
// index.
func compactedError(err error, oldest uint64) error {
	return statusError(codes.OutOfRange, reason.Compacted, err.Error(), map[string]string{reason.MetaOldest: strconv.FormatUint(oldest, 10)})
}

// toStatus converts an error from package cluster or package auth to a status error.
func (s *Server) toStatus(err error) error {
	if nl, ok := errors.AsType[*leader.NotLeaderError](err); ok {
		return s.notLeaderError(nl.Leader)
	}
	if rejected, ok := errors.AsType[*leader.RejectedError](err); ok {
		return outcomeError(rejected.Outcome, nil)
	}
	if limited, ok := errors.AsType[*leader.RateLimitError](err); ok {
		return statusError(codes.ResourceExhausted, reason.Overloaded, limited.Error(), map[string]string{"token": limited.Token.Name},
			&errdetails.RetryInfo{RetryDelay: durationpb.New(limited.Wait)})
	}
	if r, ok := errors.AsType[*auth.Rejection](err); ok {
		return authError(r)
	}
	if gone, ok := errors.AsType[*events.CompactedError](err); ok {
		if gone.Restored {
			return statusError(codes.OutOfRange, reason.Compacted, gone.Error(),
				map[string]string{reason.MetaOldest: strconv.FormatUint(gone.Oldest, 10), reason.MetaRestored: "true"})
		}
		return compactedError(gone, gone.Oldest)
	}
	if gone, ok := errors.AsType[*cluster.HashExpiredError](err); ok {
		return compactedError(gone, gone.Oldest)
	}
	switch {
	case errors.Is(err, leader.ErrUncertain):
		return statusError(codes.Aborted, reason.OutcomeUnknown, "the outcome is unknown: retry the call with the same id", nil)
	case errors.Is(err, leader.ErrOverloaded), errors.Is(err, output.ErrBusy):
		return statusError(codes.ResourceExhausted, reason.Overloaded, err.Error(), nil)
	case errors.Is(err, archive.ErrBusy):
		return statusError(codes.ResourceExhausted, reason.Overloaded, err.Error()+": try again, or leave it out with the filter archived=false", nil)
	case errors.Is(err, leader.ErrDiskLow):
		return statusError(codes.ResourceExhausted, reason.DiskLow, err.Error(), nil)
	case errors.Is(err, leader.ErrMemoryLow):
		return statusError(codes.ResourceExhausted, reason.MemoryLow, err.Error(), nil)
	case errors.Is(err, leader.ErrStreamReplaced):
		return statusError(codes.Aborted, reason.StreamReplaced, err.Error(), nil)
	case errors.Is(err, leader.ErrSlowConsumer):
		return statusError(codes.ResourceExhausted, reason.SlowConsumer, err.Error(), nil)
	case errors.Is(err, fault.ErrNoMember):
		return statusError(codes.NotFound, reason.MemberNotFound, err.Error(), nil)
	case errors.Is(err, fault.ErrMemberExists):
		return statusError(codes.AlreadyExists, reason.MemberExists, err.Error(), nil)
	case errors.Is(err, fault.ErrChangeInProgress):
		return statusError(codes.FailedPrecondition, reason.ChangeUnderWay, err.Error(), nil)
	case errors.Is(err, fault.ErrNotRestored):
		return invalidFieldError("since", err.Error())
	case errors.Is(err, fault.ErrWouldLoseQuorum):
		return statusError(codes.FailedPrecondition, reason.QuorumAtRisk, err.Error(), nil)
	case errors.Is(err, fault.ErrUnreachable):
		return statusError(codes.FailedPrecondition, reason.MemberUnreachable, err.Error(), nil)
	case errors.Is(err, fault.ErrCannotAdd):
		return statusError(codes.FailedPrecondition, reason.MemberRefused, err.Error(), nil)
	case errors.Is(err, fault.ErrCannotRaiseLevel), errors.Is(err, leader.ErrLimitsNeedUpgrade):
		return statusError(codes.FailedPrecondition, reason.LevelRefused, err.Error(), nil)
	case errors.Is(err, fault.ErrCannotChangeLock):
		return statusError(codes.FailedPrecondition, reason.LockRefused, err.Error(), nil)
	case errors.Is(err, fault.ErrNoSuccessor):
		return statusError(codes.FailedPrecondition, reason.NoSuccessor, err.Error(), nil)
	case errors.Is(err, leader.ErrStopped):
		return statusError(codes.Unavailable, reason.Stopping, err.Error(), nil)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return status.FromContextError(err).Err()
	case errorReason(err) != "": // already a status
		return err
	}
	return statusError(codes.Internal, reason.Internal, err.Error(), nil)
}

// authError converts an authentication or authorization error to a gRPC status. Normally the code
// is UNAUTHENTICATED or PERMISSION_DENIED, because the same call would be rejected again. If this
// master's state is too old to check the token, the code is UNAVAILABLE, because another master may
// have newer state.
func authError(r *auth.Rejection) error {
	code := codes.Unauthenticated
	switch r.Reason {
	case reason.NoRight:
		code = codes.PermissionDenied
	case reason.NoLeader:
		code = codes.Unavailable
	}
	var meta map[string]string
	if r.Token != "" {
		meta = map[string]string{"token": r.Token}
	}
	return statusError(code, r.Reason, r.Message, meta)
}

// notLeaderError returns a status that redirects to the leader, or reports that there is no leader.
func (s *Server) notLeaderError(l leader.Leader) error {
	if l.Name == "" || l.Self {
		return statusError(codes.Unavailable, reason.NoLeader, "no leader is available at the moment: if this lasts, see taskraft cluster health", map[string]string{
			"masters": strings.Join(s.grpcAddresses(), ","),
		})
	}
	return statusError(codes.FailedPrecondition, reason.NotLeader, "not the leader: ask "+l.Name+" at "+l.GRPC, map[string]string{
		"leader": l.Name, "leader_grpc": l.GRPC, "leader_http": l.HTTP, reason.MetaCluster: s.node.ClusterID(),
		"term": strconv.FormatUint(l.Term, 10), "masters": strings.Join(s.grpcAddresses(), ","),
	})
}

// outcomeError converts an outcome that is not returned as a response field to a status error.
func outcomeError(o fsm.Outcome, meta map[string]string) error {
	r, ok := outcomeStatuses[o]
	if !ok {
		r = outcomeStatus{codes.Internal, reason.Internal, "unexpected outcome " + strconv.Itoa(int(o))}
	}
	if name := meta["schedule"]; o == fsm.NoSchedule && name != "" {
		r.message += ": " + name
	}
	return statusError(r.code, r.reason, r.message, meta)
}

type outcomeStatus struct {
	code    codes.Code
	reason  string
	message string
}

// outcomeStatuses maps each outcome that rejects a command to its status.
var outcomeStatuses = map[fsm.Outcome]outcomeStatus{
	fsm.RequestIDConflict: {codes.AlreadyExists, reason.RequestIDConflict, "request_id was already used with different content"},
	fsm.RequestIDsFull:    {codes.ResourceExhausted, reason.RequestIDsFull, "too many request ids are stored: submit without one, or retry later"},
	fsm.QueuesFull:        {codes.ResourceExhausted, reason.QueuesFull, "too many queues"},
	fsm.CallReused:        {codes.AlreadyExists, reason.CallIDReused, "this client id and call number belong to a different request, as happens when a process is forked after it has connected: nothing was done; send the request again with a new client id"},
	fsm.CallForgotten:     {codes.FailedPrecondition, reason.CallForgotten, "the outcome of the original call is no longer known: it may have been applied"},
	fsm.CallsFull:         {codes.ResourceExhausted, reason.TooManyCalls, "this client has too many unacknowledged calls"},
	fsm.UnknownTask:       {codes.NotFound, reason.TaskNotFound, "no such task"},
	fsm.Forgotten:         {codes.NotFound, reason.Forgotten, "the task finished, and retention has removed its record, or it was deleted"},
	fsm.NoParent:          {codes.NotFound, reason.ParentNotFound, "a dependency does not exist"},
	fsm.NoBatch:           {codes.NotFound, reason.BatchNotFound, "no such batch"},
	fsm.BatchFull:         {codes.ResourceExhausted, reason.BatchTooLarge, "too many tasks for one batch"},
	fsm.BatchesFull:       {codes.ResourceExhausted, reason.BatchesFull, "too many batches are unfinished, or wait with a callback for the retry of their dead tasks: retry later, or retry or delete those tasks"},
	fsm.NoBlob:            {codes.FailedPrecondition, reason.NoBlob, "this token has not uploaded one of the blobs, or the upload has expired: upload it, and call again"},
	fsm.BlobsFull:         {codes.ResourceExhausted, reason.BlobsFull, "the large values of these tasks together exceed the cluster's --blob-bytes, and nothing was submitted: submit fewer at a time, or raise that limit"},
	fsm.ResultGone:        {codes.FailedPrecondition, reason.NotChangeable, "the workflow has used the result of a child task whose record is gone: retry it from that step or an earlier one (--from); task get shows the steps"},
	fsm.StagingFull:       {codes.ResourceExhausted, reason.StagingFull, "too much data is staged in open batches: retry later"},
	fsm.RetriesFull:       {codes.ResourceExhausted, reason.RetriesFull, "too many bulk retries are in progress: retry later"},
	fsm.NoWorker:          {codes.NotFound, reason.WorkerNotFound, "no such worker"},
	fsm.PushesFull:        {codes.ResourceExhausted, reason.PushesFull, "too many push workers are registered"},
	fsm.WorkerBusy:        {codes.FailedPrecondition, reason.WorkerBusy, "the worker has running tasks: drain it first, or force its removal"},
	fsm.NoSchedule:        {codes.NotFound, reason.ScheduleNotFound, "no such schedule"},
	fsm.ScheduleExists:    {codes.AlreadyExists, reason.ScheduleExists, "a schedule with this name already exists with a different definition: replace it, or choose another name"},
	fsm.ScheduleDeclared:  {codes.AlreadyExists, reason.ScheduleExists, "the schedule is declared in code, which knows it by its queue and kind: change these in the code"},
	fsm.KeyAmbiguous:      {codes.FailedPrecondition, reason.KeyAmbiguous, "tasks of several queues or kinds have this unique key: name the queue or the kind"},
	fsm.NeverRuns:         {codes.FailedPrecondition, reason.NeverRuns, "the task would reach its expires_in or deadline before this start time: choose an earlier time, or submit a new task"},
	fsm.StepsRecorded:     {codes.FailedPrecondition, reason.StepsRecorded, "the workflow has recorded steps with its old payload, so say which of them to keep: from_step names the first step to run again, and keep_steps keeps all or none"},
	fsm.ScheduleTaken:     {codes.AlreadyExists, reason.ScheduleExists, "a schedule with this name belongs to another application or queue: choose another name, or delete that schedule"},
	fsm.SchedulesFull:     {codes.ResourceExhausted, reason.SchedulesFull, "too many schedules"},
	fsm.ScheduleBusy:      {codes.FailedPrecondition, reason.ScheduleBusy, "the schedule's previous task has not finished, and its overlap policy is skip"},
	fsm.NotTerminal:       {codes.FailedPrecondition, reason.NotTerminal, "the task's state does not allow this: only finished tasks can be deleted, and only DEAD or CANCELLED tasks can be retried"},
	fsm.NoQueue:           {codes.NotFound, reason.QueueNotFound, "no such queue"},
	fsm.QueueInUse:        {codes.FailedPrecondition, reason.QueueInUse, "the queue is in use"},
	fsm.AgeingShared:      {codes.FailedPrecondition, reason.AgeingShared, "a queue cannot use both ageing and fair scheduling (share): unset the other setting first"},
	fsm.WeightsFull:       {codes.ResourceExhausted, reason.WeightsFull, "too many concurrency keys have a weight or a limit: set some weights to 1 or some limits to 0, which removes them"},
	fsm.ParentFailed:      {codes.FailedPrecondition, reason.ParentFailed, "the task depends on a task that has not succeeded: retry the parent with its dependents, or retry this task with at_once"},
	fsm.QueueFull:         {codes.ResourceExhausted, reason.QueueFull, "the queue is full: it has reached its task or byte limit, and nothing was submitted"},
	fsm.UniqueKeyTaken:    {codes.AlreadyExists, reason.UniqueKeyTaken, "another task has the same unique key"},
	fsm.KeyHolderDead:     {codes.AlreadyExists, reason.UniqueKeyTaken, "a DEAD task keeps the unique key until it is retried or deleted"},
	fsm.TaskAwaited:       {codes.FailedPrecondition, reason.TaskAwaited, "dependent tasks have not been notified yet, an unfinished workflow still reads the result, or the task belongs to an unfinished broadcast: delete it later, and delete a target through its broadcast"},
	fsm.SweepsFull:        {codes.ResourceExhausted, reason.SweepsFull, "too many bulk cancellations, updates and retries are in progress: retry later"},
	fsm.NoSweep:           {codes.NotFound, reason.SweepNotFound, "no such bulk cancellation (sweep), or it finished long ago"},
	fsm.BatchUnfinished:   {codes.FailedPrecondition, reason.BatchUnfinished, "the task's batch has not finished: cancel the batch or wait for it first"},
	fsm.WorkerIDInUse:     {codes.AlreadyExists, reason.WorkerIDInUse, "another connected process is using this worker id: choose another id or stop that process"},
	fsm.BootReplaced:      {codes.FailedPrecondition, reason.BootReplaced, "a newer process replaced this worker, or an operator removed it: this process must exit"},
	fsm.NoSession:         {codes.FailedPrecondition, reason.NoSession, "no session: attach or poll again"},
	fsm.TokenChanged:      {codes.Aborted, reason.TokenChanged, "the caller's token changed repeatedly during the call: retry the call"},
	fsm.KeyTaken:          {codes.AlreadyExists, reason.KeyTaken, "the request id or unique key belongs to a task that the caller is not allowed to see or replace: give your keys a unique prefix"},
	fsm.OtherToken:        {codes.PermissionDenied, reason.OtherToken, "this worker id belongs to another token: choose another id"},
	fsm.NoToken:           {codes.NotFound, reason.TokenNotFound, "no such token"},
	fsm.TokenExists:       {codes.AlreadyExists, reason.TokenExists, "another token has this name or secret, or the token was changed concurrently: check it and try again"},
	fsm.StepsFull:         {codes.ResourceExhausted, reason.StepsFull, "the task has reached its limit on the number or size of steps"},
	fsm.NoStep:            {codes.NotFound, reason.StepNotFound, "the task has no recorded step with this name: a step that failed without being recorded runs again in an ordinary retry"},
	fsm.Abandoned:         {codes.FailedPrecondition, reason.Abandoned, "the workflow that called this task has gone on without it, so its effect would add to whatever the workflow did instead: retry the workflow from the step that has called this task, or retry this task with at_once"},
	fsm.Outdated:          {codes.FailedPrecondition, reason.Outdated, "a newer task with the same unique key has replaced this task, so a retry would run an outdated payload: retry the newer task, or submit again"},
	fsm.NotChangeable:     {codes.FailedPrecondition, reason.NotChangeable, "the task cannot be changed now: only SCHEDULED or READY tasks can be updated"},
	fsm.OrderedPerKey:     {codes.FailedPrecondition, reason.OrderedPerKey, "an ordered queue runs one task of each key at a time: max_running_per_key must be 1 or unset"},
	fsm.NotPermitted:      {codes.PermissionDenied, reason.SignalDenied, "the token may not signal this task: it needs the role signal in the task's queue"},
	fsm.NoHandler:         {codes.FailedPrecondition, reason.NoHandler, "a broadcast cannot receive signals: signal its targets instead"},
	fsm.NotWaiting:        {codes.FailedPrecondition, reason.NotWaiting, "the task is an open broadcast, or it is running and the cluster is below feature level 8, so it cannot be killed: cancel it"},
	fsm.TooLate:           {codes.FailedPrecondition, reason.TooLate, "the call arrived after its until deadline: nothing was submitted"},
	fsm.CallbackQueueFull: {codes.ResourceExhausted, reason.QueueFull, "the queue of a callback is full: it has reached its task or byte limit, and nothing was submitted"},
	fsm.UntrustedSteps:    {codes.PermissionDenied, reason.NoRight, "the task has recorded workflow steps, so moving it requires the role work or operate in the new queue (operate is enough only together with signal if that queue requires the role signal): get the role, or submit a new task there"},
	fsm.UntrustedSignal:   {codes.PermissionDenied, reason.SignalDenied, "the new queue requires the role signal, and the task has a signal from a token without that role there: grant it to the sender that the task's steps name, or submit a new task"},
	fsm.BacklogTooLarge:   {codes.FailedPrecondition, reason.BacklogTooLarge, "the queue is too large for this change, which would stall the cluster: ordered can change with up to 100,000 unfinished and DEAD tasks, and share with up to 100,000 concurrency keys: let the queue drain, or move its tasks to a new queue with that setting"},
	fsm.TokensFull:        {codes.ResourceExhausted, reason.TokensFull, "too many tokens: revoke some first"},
	fsm.NoIssuer:          {codes.NotFound, reason.IssuerNotFound, "no such issuer: see taskraft issuer list"},
	fsm.IssuersFull:       {codes.ResourceExhausted, reason.IssuersFull, "too many issuers: a cluster has at most 8"},
}
