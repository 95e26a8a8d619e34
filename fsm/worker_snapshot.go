package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// sessionSnapshot is the sessionTable's part of a Snapshot.
type sessionSnapshot struct {
	workerRecords ordered.Map[string, *workerRecord]
	sessions      ordered.Map[uint64, *sessionRecord]
	pushAddresses ordered.Map[string, *Push]
}

// snapshot adds the counters to meta, and returns a copy of the records in constant time.
func (x *sessionTable) snapshot(meta *fsmpb.Meta) sessionSnapshot {
	x.snapshotEpoch++
	meta.LastSession = x.lastID
	return sessionSnapshot{ordered.Copy(x.workerRecords), ordered.Copy(x.records), ordered.Copy(x.pushAddresses)}
}

// write writes the workers and the sessions. The push addresses come later in a snapshot.
func (s sessionSnapshot) write(b *snapshotWriter) {
	s.workerRecords.Scan(func(_ string, wk *workerRecord) bool {
		return b.writeRecord(workerKind, &fsmpb.Record{Kind: &fsmpb.Record_Worker{Worker: workerToProto(wk)}})
	})
	s.sessions.Scan(func(_ uint64, r *sessionRecord) bool {
		return b.writeRecord(sessionKind, &fsmpb.Record{Kind: &fsmpb.Record_Session{Session: sessionToProto(r)}})
	})
}

func (s sessionSnapshot) writePushAddresses(b *snapshotWriter) {
	s.pushAddresses.Scan(func(addr string, p *Push) bool {
		return b.writeRecord(pushKind, &fsmpb.Record{Kind: &fsmpb.Record_Push{Push: &fsmpb.PushRecord{
			Addr: addr, Worker: p.Worker, Fixed: p.Fixed, AddedAt: p.AddedAt, Token: p.Token,
		}}})
	})
}

// loadMeta loads the counters from meta.
func (x *sessionTable) loadMeta(meta *fsmpb.Meta) { x.lastID = meta.LastSession }

// loadWorker loads the next worker of a snapshot.
func (x *sessionTable) loadWorker(r *fsmpb.WorkerRecord) error {
	last, _, found := x.workerRecords.Max()
	rec := &workerRecord{
		snapshotEpoch: x.snapshotEpoch, name: r.Worker, bootID: r.Boot, rejectedBootIDs: r.RetiredBoots, seenAt: r.SeenAt, drainedByOperator: r.Drained, token: r.Token,
	}
	x.workerRecords.Set(r.Worker, rec)
	x.workerStates[r.Worker] = &workerState{rec: rec}
	return consistentIf((!found || last < r.Worker) && r.SeenAt >= 0 && len(r.RetiredBoots) <= MaxRetiredBoots)
}

// loadSession loads the next session of a snapshot, whose worker must be loaded already.
func (x *sessionTable) loadSession(r *fsmpb.SessionRecord) error {
	if r.EndingCause > uint32(record.LastCause) {
		return fmt.Errorf("cause %d: %w", r.EndingCause, ErrNewer)
	}
	w := x.workerStates[r.Worker]
	last, _, _ := x.records.Max()
	if r.Id <= last || r.Id > x.lastID || r.Slots > MaxSlots || w == nil || w.session != nil ||
		w.rec.bootID != r.Boot || r.Ending != (r.EndingCause != 0) {
		return base.ErrInconsistent
	}
	s := &sessionState{drainedByOperator: w.rec.drainedByOperator, token: w.rec.token, rec: sessionFromProto(r, x.snapshotEpoch)}
	s.queues = make([]*queueState, len(s.rec.Queues))
	s.detectUnequalWeights()
	s.resetQueueSlots()
	s.indexLabels()
	s.capabilities = newCapabilities(s.rec)
	s.resourceUseByAttempts = make([]uint64, len(s.rec.Has))
	if s.hasUnequalQueueWeights != (len(r.Served) > 0) || (s.hasUnequalQueueWeights && len(r.Served) != len(r.Queues)) {
		return base.ErrInconsistent
	}
	w.session = s
	x.records.Set(r.Id, s.rec)
	x.statesByID[r.Id] = s
	if r.Clearing {
		x.sessionsClearingForSoloTask.Set(r.Id, s)
	}
	if r.MakesRoom {
		x.sessionsReservingResources.Set(r.Id, s)
	}
	if r.Ending {
		x.closedSessionsWithTasks.Set(r.Id, s)
	}
	return nil
}

// loadPushAddress loads the next push address of a snapshot.
func (x *sessionTable) loadPushAddress(r *fsmpb.PushRecord) error {
	last, _, found := x.pushAddresses.Max()
	x.pushAddresses.Set(r.Addr, &Push{Addr: r.Addr, Worker: r.Worker, Fixed: r.Fixed, AddedAt: r.AddedAt, Token: r.Token})
	return consistentIf((!found || last < r.Addr) && r.AddedAt >= 0 && x.pushAddresses.Len() <= MaxPushes)
}

func sessionToProto(s *sessionRecord) *fsmpb.SessionRecord {
	r := &fsmpb.SessionRecord{
		Id: s.ID, Worker: s.Worker, Boot: s.Boot, Labels: s.Labels, Slots: uint32(s.Slots), Ttl: s.TTL,
		Draining: s.Draining, Pull: s.Pull, Beats: s.Beats, Clearing: s.Clearing,
		Host: s.Host, Pid: s.PID, Version: s.Version, OpenedAt: s.OpenedAt,
		AssignedTotal: s.AssignedTotal, PollSeq: s.PollSeq, PollTasks: s.PollTasks,
		CompletedTotal: s.CompletedTotal, FailedTotal: s.FailedTotal, Push: s.Push,
		Ending: s.Ending != CauseNone, EndingCause: uint32(s.Ending),
		Served: s.queueVirtualTimes, ServedAll: s.currentVirtualTime,
		Kinds: s.Kinds, Programs: s.Programs, Steps: s.Steps, Blobs: s.Blobs, Supervises: s.Supervises, Compensates: s.Compensates, Stuck: s.Stuck,
		Has: record.AmountsToProto(s.Has), MakesRoom: s.MakesRoom, RoomFor: s.RoomFor, App: s.App, Schedules: s.Schedules,
	}
	for _, h := range s.StuckHandlers {
		r.StuckHandlers = append(r.StuckHandlers, &fsmpb.StuckHandlerRecord{Fence: h.Fence, Task: h.Task, Queue: h.Queue, Kind: h.Kind})
	}
	for _, k := range s.Keeps {
		r.StuckNeeds = append(r.StuckNeeds, &fsmpb.StuckNeedsRecord{Fence: k.Fence, Needs: record.AmountsToProto(k.Needs), Gpus: uint64(k.GPUs)})
	}
	for _, class := range s.Refused {
		r.Refused = append(r.Refused, class.Encode())
	}
	for _, q := range s.Queues {
		r.Queues = append(r.Queues, &fsmpb.QueueWeight{Queue: q.Queue, Weight: q.Weight, Slots: q.Slots})
	}
	for _, limit := range s.Limits {
		r.Limits = append(r.Limits, limit.ToProto())
	}
	return r
}

func sessionFromProto(r *fsmpb.SessionRecord, epoch uint64) *sessionRecord {
	s := &sessionRecord{
		snapshotEpoch: epoch, queueVirtualTimes: r.Served, currentVirtualTime: r.ServedAll,
		ID: r.Id, Worker: r.Worker, Boot: r.Boot, Labels: r.Labels, Slots: int(r.Slots), TTL: r.Ttl,
		Draining: r.Draining, Pull: r.Pull, Beats: r.Beats, Clearing: r.Clearing,
		Host: r.Host, PID: r.Pid, Version: r.Version, OpenedAt: r.OpenedAt,
		AssignedTotal: r.AssignedTotal, PollSeq: r.PollSeq, PollTasks: r.PollTasks,
		CompletedTotal: r.CompletedTotal, FailedTotal: r.FailedTotal, Push: r.Push,
		Ending: Cause(r.EndingCause), Queues: make([]QueueWeight, len(r.Queues)),
		Kinds: r.Kinds, Programs: r.Programs, Steps: r.Steps, Blobs: r.Blobs, Supervises: r.Supervises, Compensates: r.Compensates, Stuck: r.Stuck,
		Has: record.AmountsFromProto(r.Has), MakesRoom: r.MakesRoom, RoomFor: r.RoomFor, App: r.App, Schedules: r.Schedules,
		Limits: KindLimitsFromProto(r.Limits),
	}
	for _, h := range r.StuckHandlers {
		s.StuckHandlers = append(s.StuckHandlers, StuckHandler{Fence: h.Fence, Task: h.Task, Queue: h.Queue, Kind: h.Kind})
	}
	for _, k := range r.StuckNeeds {
		s.Keeps = append(s.Keeps, StuckNeeds{k.Fence, record.AmountsFromProto(k.Needs), GPUs(k.Gpus)})
	}
	for _, text := range r.Refused {
		s.Refused = append(s.Refused, record.DecodeClass(text))
	}
	for i, q := range r.Queues {
		s.Queues[i] = QueueWeight{q.Queue, q.Weight, q.Slots}
	}
	return s
}

func workerToProto(w *workerRecord) *fsmpb.WorkerRecord {
	return &fsmpb.WorkerRecord{Worker: w.name, Boot: w.bootID, RetiredBoots: w.rejectedBootIDs, SeenAt: w.seenAt, Drained: w.drainedByOperator, Token: w.token}
}
