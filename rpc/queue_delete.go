package rpc

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// DeleteQueue removes an unused queue and its settings.
func (s *Server) DeleteQueue(ctx context.Context, req *taskraftv1.DeleteQueueRequest) (*taskraftv1.DeleteQueueResponse, error) {
	var v violations
	v.checkQueueName("name", req.GetName())
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	deletion := &fsmpb.DeleteQueue{Queue: req.GetName(), Records: req.GetRecords()}
	if deletion.Records {
		var err error
		if deletion.Archived, err = s.mayHaveArchived(ctx, req.GetName()); err != nil {
			return nil, s.toStatus(err)
		}
	}
	cmd.Kind = &fsmpb.Command_DeleteQueue{DeleteQueue: deletion}
	res, pos, err := s.node.Propose(ctx, cmd)
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case res.Outcome == fsm.QueueInUse:
		return nil, queueInUseError(req.GetName(), res.IDs)
	case res.Outcome != fsm.Accepted:
		return nil, outcomeError(res.Outcome, map[string]string{"queue": req.GetName()})
	}
	return &taskraftv1.DeleteQueueResponse{Records: res.Count, Position: s.position(pos)}, nil
}

// queueInUseError returns an error that lists each obstacle to deleting a queue, with its remedy.
func queueInUseError(name string, counts []uint64) error {
	meta := map[string]string{"queue": name}
	var obstacles []string
	for i, x := range [...]struct{ key, text string }{
		{"unfinished", "unfinished tasks: %d (purge the queue, kill its tasks, or wait; a task also counts until its follow_up is submitted)"},
		{"schedules", "schedules that submit to it: %d (delete or change them)"},
		{"records", "records of finished tasks: %d (they can be deleted with the queue)"},
		{"children", "child tasks whose results unfinished workflows still read: %d (wait for those, or cancel them)"},
	} {
		if i < len(counts) && counts[i] > 0 {
			meta[x.key] = strconv.FormatUint(counts[i], 10)
			obstacles = append(obstacles, fmt.Sprintf(x.text, counts[i]))
		}
	}
	return statusError(codes.FailedPrecondition, reason.QueueInUse, "queue "+name+" is in use; "+strings.Join(obstacles, ", "), meta)
}
