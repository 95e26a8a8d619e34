package rpc

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxKeepResults = 30 * 24 * time.Hour

type batchStream = grpc.ClientStreamingServer[taskraftv1.SubmitBatchRequest, taskraftv1.SubmitBatchResponse]

// SubmitBatch stages the tasks of each message as it arrives, and commits the batch at the end of
// the stream. A batch that consists of one message needs no staging, and is submitted with a single
// command.
func (s *Server) SubmitBatch(stream batchStream) error {
	in := batchReceiver{s: s, stream: stream, sum: sha256.New(), trace: s.startSubmitTrace(stream.Context())}
	first, err := in.next()
	switch {
	case errors.Is(err, io.EOF):
		return invalidFieldError("tasks", "got none, want 1 or more")
	case err != nil:
		return err
	}
	second, err := in.next()
	var res fsm.Result
	var pos leader.Position
	switch {
	case errors.Is(err, io.EOF):
		in.spec.ContentDigest = in.digest()
		res, pos, err = proposeWithTokenRetry(stream.Context(), func() (fsm.Result, leader.Position, error) {
			return s.submit(stream.Context(), in.withPrincipal(&fsmpb.Command{Kind: &fsmpb.Command_Submit{
				Submit: &fsmpb.Submit{Tasks: first.tasks, Batch: in.spec},
			}}))
		})
	case err == nil:
		res, pos, err = in.stage(stream.Context(), first, second)
	}
	in.trace.end(res, err)
	if res.Outcome == fsm.RequestIDConflict && res.Batch != 0 {
		return outcomeError(res.Outcome, map[string]string{"batch": strconv.FormatUint(res.Batch, 10)})
	}
	if err != nil {
		return err
	}
	return stream.SendAndClose(&taskraftv1.SubmitBatchResponse{
		Id: res.Batch, FirstTask: firstTaskID(res), Total: res.Count, Existing: res.Outcome == fsm.Existing, Position: s.position(pos),
		Warnings: in.warnings,
	})
}

// firstTaskID returns the id of a batch's first task, or 0 if the batch is empty.
func firstTaskID(res fsm.Result) uint64 {
	if res.Count == 0 {
		return 0
	}
	return res.IDs[0]
}

// batchReceiver reads a batch from a SubmitBatch stream, and holds the state that spans its
// messages.
type batchReceiver struct {
	s        *Server
	stream   batchStream
	spec     *fsmpb.BatchSpec
	numTasks int       // tasks received so far
	queues   []string  // the queue of each task; consecutive equal names share one string
	sum      hash.Hash // covers the batch spec and all tasks received so far
	buffer   []byte    // for encoding the next task
	trace    submitTraceState

	warnings []string // about all tasks so far
}

// batchChunk holds the tasks of one message.
type batchChunk struct {
	offset int
	// digest is the hash of the batch's contents from its start up to this chunk's last task.
	digest uint64
	tasks  []*fsmpb.TaskSpec
}

// next receives and validates one message. It returns io.EOF at the end of the stream.
func (in *batchReceiver) next() (*batchChunk, error) {
	req, err := in.stream.Recv()
	if err != nil {
		return nil, err
	}
	v := violations{warnings: in.warnings}
	switch {
	case in.spec == nil:
		in.spec = in.s.parseBatchSpec(&v, req.GetBatch())
		in.addToDigest(proto.MarshalOptions{Deterministic: true}.Marshal(in.spec))
		in.spec.KeepResults = v.duration("batch.keep_results", req.GetBatch().GetKeepResults(), time.Second, maxKeepResults)
	case req.GetBatch() != nil:
		v.add("batch", "allowed only in the first message")
	}
	tasks := req.GetTasks()
	if n := len(tasks); (n == 0 && in.numTasks > 0) || n > fsm.MaxBatch {
		v.add("tasks", "got %d tasks, want 1 to %d in one message", n, fsm.MaxBatch)
		return nil, v.err()
	}
	// Check the size of the tasks as if they were in a SubmitTasksRequest. Their encoded size is
	// the same there, and grpccodec.Fits can measure that message type without reflection.
	maxTaskBytes := maxBatchBytes - proto.Size(&taskraftv1.SubmitBatchRequest{Batch: req.GetBatch()})
	if !grpccodec.Fits(&taskraftv1.SubmitTasksRequest{Tasks: tasks}, maxTaskBytes) {
		v.add("tasks", "got %d bytes, want at most %d in one message", proto.Size(req), maxBatchBytes)
		return nil, v.err()
	}
	c := &batchChunk{offset: in.numTasks, tasks: in.s.parseSpecs(&v, make([]fsmpb.TaskSpec, len(tasks)), in.numTasks, tasks)}
	for i, spec := range tasks {
		if spec.GetRequestId() != "" {
			v.add(fmt.Sprintf("tasks[%d].request_id", in.numTasks+i), "not allowed for a task in a batch: set it on the batch")
		}
		v.forbidReplace(fmt.Sprintf("tasks[%d].on_existing", in.numTasks+i), spec, "not allowed: a task in a batch cannot replace another task")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	in.warnings = v.warnings
	for _, spec := range c.tasks {
		in.addToDigest(appendContent(in.buffer[:0], spec))
	}
	for _, spec := range c.tasks {
		in.queues = append(in.queues, spec.GetQueue())
	}
	in.numTasks += len(tasks)
	c.digest = in.digest()
	in.trace.setContexts(tasks, c.tasks)
	in.s.finalizeSpecs(c.tasks...)
	if b := req.GetBatch(); b != nil {
		at := in.trace.sharedContext(0)
		setFollowUpContexts(b.GetFollowUp(), in.spec.GetFollowUp(), at)
		setFollowUpContexts(b.GetOnSuccess(), in.spec.GetOnSuccess(), at)
		in.s.finalizeSpecs(in.spec.GetFollowUp()...)
		in.s.finalizeSpecs(in.spec.GetOnSuccess()...)
	}
	return c, nil
}

// stage submits a batch that spans several messages. It opens the batch, stores each chunk in the
// state machine, and commits the batch. The arguments first and second are the two chunks that were
// already received, and the rest come from the stream. The state machine skips the chunks that it
// has from an earlier try.
func (in *batchReceiver) stage(ctx context.Context, first, second *batchChunk) (fsm.Result, leader.Position, error) {
	open, _, err := in.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_OpenBatch{OpenBatch: &fsmpb.OpenBatch{Batch: in.spec}}}, 0)
	if err != nil {
		return open, leader.Position{}, err
	}
	c := first
	for c != nil {
		if len(c.tasks) > 0 { // the state machine does not store empty chunks
			staged, _, err := in.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_StageBatch{StageBatch: &fsmpb.StageBatch{
				Batch: open.Batch, Offset: uint64(c.offset), Digest: c.digest, Tasks: c.tasks,
			}}}, c.offset)
			if err != nil {
				return staged, leader.Position{}, err
			}
		}
		c = second
		if c != nil {
			second = nil
			continue
		}
		if c, err = in.next(); err != nil && !errors.Is(err, io.EOF) {
			return open, leader.Position{}, err
		}
	}
	return in.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_CommitBatch{CommitBatch: &fsmpb.CommitBatch{
		Batch: open.Batch, Total: uint64(in.numTasks), ContentDigest: in.digest(),
	}}}, 0)
}

// propose proposes one command of the batch, and converts a rejection to a status. first is the
// index within the batch of the command's first task.
func (in *batchReceiver) propose(ctx context.Context, cmd *fsmpb.Command, first int) (fsm.Result, leader.Position, error) {
	return proposeWithTokenRetry(ctx, func() (fsm.Result, leader.Position, error) { return in.proposeOnce(ctx, cmd, first) })
}

func (in *batchReceiver) proposeOnce(ctx context.Context, cmd *fsmpb.Command, first int) (fsm.Result, leader.Position, error) {
	res, pos, err := in.s.node.Propose(ctx, in.withPrincipal(cmd))
	switch {
	case err != nil:
		return res, pos, in.s.toStatus(err)
	case res.Outcome == fsm.Accepted, res.Outcome == fsm.Existing, res.Outcome == fsm.Duplicate:
		return res, pos, nil
	case res.Outcome == fsm.NoParent:
		return res, pos, missingParentError(res, first)
	case res.Outcome == fsm.DependencyCycle:
		return res, pos, cycleError(res.IDs)
	case res.Outcome == fsm.QueueFull || res.Outcome == fsm.UniqueKeyTaken:
		index := int(res.IDs[0])
		return res, pos, blockedSubmitError(res.Outcome, index, res.IDs[1], in.queues[index])
	}
	return res, pos, outcomeError(res.Outcome, nil)
}

func (in *batchReceiver) withPrincipal(cmd *fsmpb.Command) *fsmpb.Command {
	cmd.Principal = principal(in.stream.Context(), nil)
	return cmd
}

// addToDigest adds an encoded spec to the content digest, which binds the batch's request id to its
// contents. Its parameters are the results of a marshal function.
func (in *batchReceiver) addToDigest(b []byte, err error) {
	if err != nil {
		panic(err) // unreachable: the decoder has checked that all strings are UTF-8
	}
	in.sum.Write(binary.BigEndian.AppendUint64(nil, uint64(len(b))))
	in.sum.Write(b)
	in.buffer = b
}

func (in *batchReceiver) digest() uint64 { return binary.BigEndian.Uint64(in.sum.Sum(nil)) }

// parseBatchSpec validates the settings of the batch as a whole, and converts them to their log
// form.
func (s *Server) parseBatchSpec(v *violations, b *taskraftv1.BatchSpec) *fsmpb.BatchSpec {
	v.text("batch.name", b.GetName(), maxIDBytes)
	v.text("batch.request_id", b.GetRequestId(), tasklimit.MaxRequestID)
	return &fsmpb.BatchSpec{
		Name: b.GetName(), RequestId: b.GetRequestId(),
		FollowUp:  s.parseFollowUps(v, "batch.follow_up", b.GetFollowUp()),
		OnSuccess: s.parseFollowUps(v, "batch.on_success", b.GetOnSuccess()),
	}
}
