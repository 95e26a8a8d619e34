package stateview

import (
	"context"
	"iter"
	"slices"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Node provides read access to a master's state. *cluster.Node implements it.
type Node interface {
	Read(context.Context, leader.ReadOptions, func(*fsm.Machine)) (leader.Position, error)
}

// View is a state machine without the records outside a scope. Its methods are otherwise those of
// fsm.Machine. It is valid only during the call of Read that provides it.
type View struct {
	m     *fsm.Machine
	scope Scope
	// limitHistoryBytes makes iterators over tasks stop after HistoryBytes of workflow histories.
	// Sample sets it.
	limitHistoryBytes bool
}

// Read performs a stale read. It calls f with a view of the master's local state, once that has
// reached minIndex.
func (s Scope) Read(ctx context.Context, n Node, minIndex uint64, f func(View)) (leader.Position, error) {
	return n.Read(ctx, leader.ReadOptions{Level: leader.Stale, MinIndex: minIndex}, func(m *fsm.Machine) { f(View{m: m, scope: s}) })
}

// Index returns the log index of the state.
func (v View) Index() uint64 {
	index, _, _ := v.m.Position()
	return index
}

// FeatureLevel returns the cluster's feature level.
func (v View) FeatureLevel() uint16 { return v.m.FeatureLevel() }

// Members yields the masters, which every token may see.
func (v View) Members() iter.Seq[*fsmpb.SetMember] { return v.m.Members() }

// Queue returns a queue, or nil.
func (v View) Queue(name string) *fsm.Queue {
	if !v.scope.Queue(name) {
		return nil
	}
	return v.m.Queue(name)
}

// Queues yields the queues, sorted by name.
func (v View) Queues() iter.Seq[*fsm.Queue] { return v.scope.queues(v.m) }

// QueueLoads yields the load of each queue, in any order.
func (v View) QueueLoads() iter.Seq[fsm.QueueLoad] {
	if v.scope.All() {
		return v.m.QueueLoads()
	}
	return func(yield func(fsm.QueueLoad) bool) {
		v.Queues()(func(q *fsm.Queue) bool { return yield(q.QueueLoad) })
	}
}

// DeadLossOfQueue returns the dead letters that a change of a queue would remove.
func (v View) DeadLossOfQueue(c *fsmpb.SetQueue, now int64) fsm.DeadLoss {
	if !v.scope.Queue(c.GetQueue()) {
		return fsm.DeadLoss{}
	}
	return v.m.DeadLossOfQueue(c, now)
}

// ForecastExpiries continues the forecast for the queue f.Queue, and reports whether it is complete.
func (v View) ForecastExpiries(f *fsm.ExpiryForecast, limit int) (done bool) {
	return !v.scope.Queue(f.Queue) || !v.m.HasPausedTimers(f.Queue) || v.m.ForecastExpiries(f, limit)
}

// DeadGroups yields the groups of dead tasks with id > after, in the queues whose errors the caller may read.
func (v View) DeadGroups(after uint64) iter.Seq[*fsm.DeadGroup] {
	return filter(v.m.DeadGroups(new(fsmpb.RetryDead), after), func(g *fsm.DeadGroup) bool { return v.scope.may(rights.Read, g.Queue) })
}

// Schedules yields the schedules, sorted by name.
func (v View) Schedules() iter.Seq[*fsm.Schedule] {
	return filter(v.m.SchedulesAfter(""), v.scope.Schedule)
}

// Batch returns a batch, or nil. A batch can span queues, so it is visible only with Scope.All or
// to the token that created it.
func (v View) Batch(id uint64) *fsm.Batch {
	if b := v.m.Batch(id); b != nil && (v.scope.All() || v.scope.isCreator(b.Maker)) {
		return b
	}
	return nil
}

// Batches yields the batches, newest first. It requires Scope.All.
func (v View) Batches() iter.Seq[*fsm.Batch] { return onlyIf(v.scope.All(), v.m.BatchesBefore(0)) }

// Workers yields the workers, sorted by id. It requires Scope.All.
func (v View) Workers() iter.Seq[*fsm.Worker] { return onlyIf(v.scope.All(), v.m.WorkersAfter("")) }

// Sessions yields the workers' sessions. It requires Scope.All.
func (v View) Sessions() iter.Seq[*fsm.Session] { return onlyIf(v.scope.All(), v.m.Sessions()) }

// StuckHandlers returns the stuck handlers in the scope's queues, as of the cluster's time now.
func (v View) StuckHandlers(now int64) []fsm.StuckHandler {
	return slices.DeleteFunc(v.m.StuckHandlers(now), func(h fsm.StuckHandler) bool { return !v.scope.Queue(h.Queue) })
}

// Tokens yields the tokens. It requires the role admin.
func (v View) Tokens() iter.Seq[*fsm.Token] {
	return onlyIf(For(v.scope.caller, rights.Admin).All(), v.m.Tokens().All())
}

// OwnWorker returns a worker whose id the caller may use, or nil if it is unknown or belongs to another token.
func (v View) OwnWorker(id string) *fsm.Worker {
	w, c := v.m.Worker(id), v.scope.caller
	if w == nil || c == nil || (c.Token != nil && w.Token != 0 && w.Token != c.Token.Number) {
		return nil
	}
	return w
}

// Replaced reports whether a process of a worker has been replaced by another process with the same
// worker id. boot is the id of the process in question.
func (v View) Replaced(w *fsm.Worker, boot string) bool { return v.m.IsBootRetired(w.Name, boot) }

// Fences returns the fencing tokens that a session holds.
func (v View) Fences(s *fsm.Session) (fences []uint64) {
	for t := range v.m.HeldTasks(s.ID) {
		fences = append(fences, t.Fence)
	}
	return fences
}

func filter[T any](all iter.Seq[T], keep func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) { all(func(x T) bool { return !keep(x) || yield(x) }) }
}

func onlyIf[T any](allowed bool, all iter.Seq[T]) iter.Seq[T] {
	if !allowed {
		return func(func(T) bool) {}
	}
	return all
}

// HasCall reports whether the state has the outcome of a numbered call that the scope's caller has made.
func (v View) HasCall(call *fsmpb.Call) bool {
	cmd := &fsmpb.Command{Call: call}
	if c := v.scope.caller; c != nil && c.Token != nil {
		cmd.Token = c.Token.Number
	}
	return !v.m.IsNewCall(cmd)
}
