package rpc

import (
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// uncontactedTokenPrefix marks a page token for the second part of ListWorkers, which lists the
// registered addresses of push workers that the leader has not reached yet. No worker id contains
// this character.
const uncontactedTokenPrefix = "+"

// ListWorkers returns one page of workers, sorted by id. After the last worker, it lists the
// registered addresses of push workers that the leader has not reached yet.
//
// A page can have fewer entries than requested, if it is large in bytes or if few of the scanned
// workers have a session. Its page token then continues from that point.
func (s *Server) ListWorkers(ctx context.Context, req *taskraftv1.ListWorkersRequest) (*taskraftv1.ListWorkersResponse, error) {
	var v violations
	level := v.parseConsistency(req.GetConsistency(), leader.Linearizable)
	size := v.parsePageSize(req.GetPageSize())
	token, err := base64.RawURLEncoding.DecodeString(req.GetPageToken())
	after, uncontactedOnly := strings.CutPrefix(string(token), uncontactedTokenPrefix)
	if err != nil || (after != "" && !isWorkerListName(after)) {
		v.add("page_token", "not a page token for this list: start again without one")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	var found []*fsm.Worker
	var addresses []*taskraftv1.Worker
	var stuck map[string][]fsm.StuckHandler
	var pushAddrs map[string]string
	next := "" // where the next page starts; "" if there is none
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		if uncontactedOnly {
			addresses = uncontactedWorkers(m, after)
			return
		}
		stuck = s.stuckHandlersByWorker(m)
		pushAddrs = pushAddressesByWorker(m)
		read, last := 0, ""
		for w := range m.WorkersAfter(after) {
			if len(found) == size || read == 10*maxPageSize {
				next = last
				return
			}
			read, last = read+1, w.Name
			if w.Session != nil || req.GetGone() {
				found = append(found, w)
			}
		}
		addresses = uncontactedWorkers(m, "")
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.ListWorkersResponse{Position: s.position(pos)}
	var page pageBudget
	for i, w := range found {
		row := s.toAPIWorker(w, nil, stuck[w.Name], pushAddrs[w.Name])
		if !page.add(row) {
			next, addresses = found[i-1].Name, nil
			break
		}
		out.Workers = append(out.Workers, row)
	}
	if !uncontactedOnly {
		after = ""
	}
	for _, row := range addresses {
		s.addPushFailure(row)
		if !page.add(row) {
			next = uncontactedTokenPrefix + after
			break
		}
		out.Workers, after = append(out.Workers, row), row.GetWorkerId()
	}
	out.NextPageToken = base64.RawURLEncoding.EncodeToString([]byte(next))
	return out, nil
}

// GetWorker returns one entry of ListWorkers, with the tasks that the worker holds.
func (s *Server) GetWorker(ctx context.Context, req *taskraftv1.GetWorkerRequest) (*taskraftv1.GetWorkerResponse, error) {
	var v violations
	v.checkWorkerListName("worker_id", req.GetWorkerId())
	level := v.parseConsistency(req.GetConsistency(), leader.Linearizable)
	if err := v.err(); err != nil {
		return nil, err
	}
	w, pos, err := s.readWorker(ctx, req.GetWorkerId(), leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.GetWorkerResponse{Worker: w, Position: s.position(pos)}, nil
}

// readWorker returns a worker with the tasks that it holds, or the entry of a push address that the
// leader has not reached yet.
func (s *Server) readWorker(ctx context.Context, id string, o leader.ReadOptions) (*taskraftv1.Worker, leader.Position, error) {
	var w *fsm.Worker
	var held []*fsm.Task
	var stuck []fsm.StuckHandler
	var addresses []*taskraftv1.Worker
	pushAddr := ""
	pos, err := s.node.Read(ctx, o, func(m *fsm.Machine) {
		w = m.Worker(id)
		if w == nil {
			addresses = slices.DeleteFunc(uncontactedWorkers(m, ""), func(row *taskraftv1.Worker) bool { return row.GetWorkerId() != id })
			return
		}
		if w.Session == nil {
			pushAddr = pushAddressesByWorker(m)[id]
			return
		}
		stuck = s.stuckHandlersByWorker(m)[id]
		for t := range m.HeldTasks(w.Session.ID) {
			held = append(held, t)
		}
	})
	switch {
	case err != nil:
		return nil, pos, s.toStatus(err)
	case len(addresses) > 0:
		s.addPushFailure(addresses[0])
		return addresses[0], pos, nil
	case w == nil:
		return nil, pos, outcomeError(fsm.NoWorker, map[string]string{"worker": id})
	}
	return s.toAPIWorker(w, held, stuck, pushAddr), pos, nil
}

// toAPIWorker converts a worker's record. It includes the state of the worker's connection if this
// master is the leader. pushAddr is the address that is still registered for a worker without a
// session, or "".
func (s *Server) toAPIWorker(w *fsm.Worker, held []*fsm.Task, stuck []fsm.StuckHandler, pushAddr string) *taskraftv1.Worker {
	out := &taskraftv1.Worker{
		WorkerId: w.Name, BootId: w.Boot, SeenTime: toTimestamp(w.SeenAt), Drained: w.Drained,
		State: taskraftv1.WorkerState_WORKER_GONE,
	}
	r := w.Session
	if r == nil {
		out.Push = pushAddr
		s.addPushFailure(out)
		return out
	}
	out.Session = r.ID
	out.Mode = sessionMode(r)
	out.Labels = r.Labels
	out.Slots = uint32(r.Slots)
	out.Held = uint32(r.Held)
	out.Ttl = duration(r.TTL)
	out.Host = r.Host
	out.Pid = r.PID
	out.Version = r.Version
	out.OpenTime = toTimestamp(r.OpenedAt)
	out.Push = r.Push
	out.AssignedTotal = r.AssignedTotal
	out.CompletedTotal = r.CompletedTotal
	out.FailedTotal = r.FailedTotal
	for _, q := range r.Queues {
		out.Queues = append(out.Queues, &taskraftv1.QueueWeight{Queue: q.Queue, Weight: q.Weight, Slots: q.Slots})
	}
	out.Kinds = r.Kinds
	out.Limits = toAPIKindLimits(r.Limits)
	out.Programs = r.Programs
	out.App, out.Schedules = r.App, revisionsByName(r.Schedules)
	addStuckHandlers(out, stuck)
	out.Steps = r.Steps
	out.Has, out.Taken = amountsToMap(r.Has), usedResources(r)
	for _, class := range r.Refused {
		out.Refused = append(out.Refused, class.String())
	}
	for _, t := range held {
		out.Tasks = append(out.Tasks, &taskraftv1.HeldTask{
			Task: t.ID, Fence: t.Fence, Queue: t.Queue, Kind: t.Kind, State: taskraftv1.TaskState(t.State),
			StartTime: toTimestamp(t.StartedAt), Deadline: toTimestamp(t.Deadline),
		})
	}
	contact, isLeader := s.node.Contact(r.ID)
	if isLeader {
		out.Silent = durationpb.New(contact.Silent.Round(time.Millisecond))
	}
	switch {
	case isLeader && !contact.Attached:
		out.State = taskraftv1.WorkerState_WORKER_AWAY
		s.addPushFailure(out)
	case !r.Drained && !r.Draining:
		out.State = taskraftv1.WorkerState_WORKER_ONLINE
	case r.Held > 0:
		out.State = taskraftv1.WorkerState_WORKER_DRAINING
	default:
		out.State = taskraftv1.WorkerState_WORKER_DRAINED
	}
	return out
}

// sessionMode returns the API's name for the way in which a session receives tasks.
func sessionMode(r *fsm.Session) string {
	switch {
	case r.Push != "":
		return "push"
	case r.Pull:
		return "pull"
	}
	return "stream"
}
