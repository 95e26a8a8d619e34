package sim

import (
	"bytes"
	"io"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// commit applies an entry to the state machine and the model, compares them, and appends the entry
// to the follower's log. If sendReplies is set, it then sends the results and events.
func (env *simEnv) commit(h fsm.Header, batch []proposal, sendReplies bool) {
	e := &fsm.Entry{Header: h}
	for _, p := range batch {
		e.Commands = append(e.Commands, p.command)
	}
	data, err := fsm.EncodeEntry(nil, e)
	if err != nil {
		failf("encode: %v", err)
	}
	decoded, err := fsm.DecodeEntry(data)
	if err != nil {
		failf("decode what was encoded: %v", err)
	}
	env.index++
	env.traceEntry(h, batch)
	busy := env.table.HasPendingWork()
	done := env.table.Apply(env.index, env.leader.term, decoded)
	if env.onCommit != nil {
		env.onCommit(LogEntry{env.leader.term, data})
	}
	checkCost(env.table, decoded)
	env.archive.record(done)
	env.checkRoles(e.Commands, done)
	env.model.Follow(env.changeLookup(done.Events), busy || env.table.HasPendingWork() || env.table.TaskAccesses() > fsm.MaxTransitions/2)
	want, err := env.model.Apply(env.index, env.leader.term, data)
	if err != nil {
		failf("model: %v", err)
	}
	if !env.deferComparison {
		env.compareEntry(done, want)
	}
	env.follower.log = append(env.follower.log, record{env.index, env.leader.term, data})
	env.restoreAndFollow()
	if done.NotLeader {
		env.cover["entry of a dead leader"]++
		return
	}
	if !sendReplies {
		return
	}
	for i, p := range batch {
		if p.reply != nil {
			p.reply(done.Results[i])
		}
	}
	env.dispatchEvents(done.Events)
}

// dispatchEvents tells workers which of their attempts must stop. It also lets replaceAndSignal
// react to suspended workflows.
func (env *simEnv) dispatchEvents(events []fsm.Event) {
	for _, e := range events {
		if e.Kind == fsm.TaskScheduled && e.Cause == fsm.CauseParked {
			env.replaceAndSignal(e.Task)
		}
		if e.Kind != fsm.TaskStopping && e.Kind != fsm.AttemptVoid {
			continue
		}
		fence := e.Fence
		if s := env.table.Session(e.Session); s != nil {
			if w := env.workersByName[s.Worker]; w != nil {
				env.send(func() { w.stop(fence) })
			}
		}
	}
}

// compareEntry compares an entry's results and changed tasks with the model's, and records
// coverage.
func (env *simEnv) compareEntry(done *fsm.Applied, want *model.Applied) {
	if done.NotLeader != want.NotLeader {
		failf("entry %d: not leader: %t, the model says %t", env.index, done.NotLeader, want.NotLeader)
	}
	for i, r := range want.Results {
		env.coverCommand(want.Commands[i], r)
		if diff := model.DiffResult(ToModelResult(&done.Results[i]), r); diff != "" {
			failf("entry %d, command %d (%v): %s", env.index, i, want.Commands[i], diff)
		}
	}
	for i, r := range want.Results {
		env.coverBulk(want.Commands[i], r)
		env.coverBroadcastRetry(want.Commands[i].GetRetry(), r)
	}
	for _, id := range want.Touched {
		env.compareTask(id)
	}
	for _, e := range done.Events {
		env.coverBatch(e)
		if e.Task != nil {
			env.coverTask(e)
			env.coverRelease(e, want.Commands[e.Command])
			env.coverStart(e)
			env.coverEndCallback(e)
			env.coverSteps(e)
			env.coverOrder(e)
			env.coverBlobs(e, want.Commands[e.Command])
			env.coverBroadcast(e, want.Commands[e.Command])
			env.compareTask(e.Task.ID)
		}
		env.coverFeatureLevel2(e, want.Commands[e.Command])
		env.coverUsers(e, want.Commands[e.Command])
		env.coverToken(e, want.Commands[e.Command])
	}
	env.coverPairs(done, want.Commands)
	for _, work := range want.Left {
		env.cover["left to ticks: "+work]++
	}
	env.compareSchedules()
	env.compareDeclarations()
	env.coverApps(want)
	env.compareHolds(want.Commands)
	env.checkKindLimits()
	env.compareReservations()
	env.compareTokens()
	env.compareIssuers()
	env.compareBlobs()
	if have, want := env.table.Lock().Locked, env.model.Locked(); have != want {
		failf("entry %d: locked: %t, the model says %t", env.index, have, want)
	}
	if env.index%64 == 0 {
		env.compareAll()
	}
	if env.cfg.batches && env.index%4 == 0 {
		env.compareBatches()
	}
}

func (env *simEnv) compareTask(id uint64) {
	have, known := env.table.Task(id)
	want, known2 := env.model.Task(id)
	if known != known2 || (have == nil) != (want.ID == 0) {
		failf("entry %d: task %d: there %t, known %t; the model: there %t, known %t", env.index, id, have != nil, known, want.ID != 0, known2)
	}
	if have == nil {
		return
	}
	if diff := model.DiffTask(toModelTask(have), want); diff != "" {
		failf("entry %d: task %d: %s", env.index, id, diff)
	}
	if have.Extras != nil && int(have.Extras.OwedFollowUps) != want.OwedCallbacks() {
		failf("entry %d: task %d has %d callbacks left, the model says %d (S61)", env.index, id, have.Extras.OwedFollowUps, want.OwedCallbacks())
	}
}

// compareAll compares every record with the model, and checks the counts of every queue (S16).
func (env *simEnv) compareAll() {
	ids := env.model.Tasks()
	for _, id := range ids {
		env.compareTask(id)
	}
	if tasks, _, _ := env.table.Counts(); tasks != len(ids) {
		failf("entry %d: %d tasks, the model has %d (S2)", env.index, tasks, len(ids))
	}
	if n := env.table.RequestIDs(); n != env.model.RequestIDs() {
		failf("entry %d: %d idempotency keys, the model has %d (S3)", env.index, n, env.model.RequestIDs())
	}
	env.compareBlobBytes(env.table)
	env.compareSweeps()
	env.compareOrder()
	env.compareWorkers()
	if _, _, n := env.table.Counts(); n != len(env.model.Queues()) {
		failf("entry %d: %d queues, the model has %v", env.index, n, env.model.Queues())
	}
	for _, name := range env.model.Queues() {
		q, counts := env.table.Queue(name), env.model.Counts(name)
		if q == nil {
			failf("entry %d: queue %s is missing", env.index, name)
		}
		for s := fsm.Scheduled; s <= fsm.Cancelled; s++ {
			if q.Counts[s] != counts[s.String()] {
				failf("entry %d: queue %s counts %d %v, a recount %d (S16)", env.index, name, q.Counts[s], s, counts[s.String()])
			}
		}
	}
	env.compareWeights()
}

// restoreAndFollow performs each of these actions with some probability: it restores the state
// machine from its own snapshot, brings the follower up to date, and compares the two.
func (env *simEnv) restoreAndFollow() {
	if env.chance(env.cfg.snapshotRate) {
		before := snapshot(env.table)
		restored, err := fsm.Restore(bytes.NewReader(before))
		if err != nil {
			failf("entry %d: restore: %v (C3)", env.index, err)
		}
		if !bytes.Equal(before, snapshot(restored)) {
			failf("entry %d: a restored table writes other bytes (C3)", env.index)
		}
		env.table = restored
		env.cover["table restored"]++
	}
	switch {
	case env.chance(0.05):
		env.follower.catchUp()
		if env.chance(0.3) {
			env.compareWithFollower()
		}
	case env.chance(0.01):
		env.follower.install(snapshot(env.table), env.index)
		env.cover["snapshot installed"]++
	}
}

// compareWithFollower checks that the state machine and its follower write identical snapshots
// (C1).
func (env *simEnv) compareWithFollower() {
	env.follower.catchUp()
	if !bytes.Equal(snapshot(env.table), snapshot(env.follower.table)) {
		failf("entry %d: two tables at one index write different bytes (C1)", env.index)
	}
	if !env.deferComparison {
		env.compareBlobBytes(env.follower.table)
	}
	env.cover["tables compared"]++
}

func snapshot(m *fsm.Machine) []byte {
	var b bytes.Buffer
	if _, err := m.Snapshot().WriteTo(&b); err != nil {
		failf("write a snapshot: %v", err)
	}
	return b.Bytes()
}

// follower is a second state machine that lags behind by some entries.
type follower struct {
	table *fsm.Machine
	log   []record
}

// record is one encoded entry of the Raft log that the follower has yet to apply.
type record struct {
	index, term uint64
	data        []byte
}

func (f *follower) catchUp() {
	// Unlike the leader, the follower eagerly encodes its tasks into compact blocks (packing), and
	// moves those to a simulated disk (spilling).
	f.table.Spill(&fsm.Spill{Eager: true, Keep: func(b []byte) io.ReaderAt { return bytes.NewReader(bytes.Clone(b)) }})
	for _, r := range f.log {
		e, err := fsm.DecodeEntry(r.data)
		if err != nil {
			failf("entry %d: decode: %v", r.index, err)
		}
		f.table.Apply(r.index, r.term, e)
	}
	f.log = nil
}

// install replaces the follower's state with a snapshot, as for a master that has fallen too far
// behind.
func (f *follower) install(data []byte, index uint64) {
	m, err := fsm.Restore(bytes.NewReader(data))
	if err != nil {
		failf("entry %d: install a snapshot: %v (C3)", index, err)
	}
	f.table, f.log = m, nil
}

// coverTask records the coverage of a task's event.
func (env *simEnv) coverTask(e fsm.Event) {
	t := e.Task
	switch {
	case e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonPoison:
		env.cover["became poison"]++
	case e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonExpired:
		env.cover["expired unstarted"]++
	case e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonParent:
		env.cover["cancelled with its parent"]++
	case e.Kind == fsm.TaskReady && e.Cause == fsm.CauseNone && t.Extras != nil && len(t.Extras.After) > 0:
		env.cover["ready after its parents"]++
	case e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonOverlapped:
		env.cover["cancelled by its schedule"]++
	case e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonTimedOut:
		env.cover["timed out for good"]++
	case e.Kind == fsm.TaskFinished && t.State == fsm.Succeeded && e.Session == 0:
		env.cover["redeemed"]++
	case e.Kind == fsm.TaskAssigned && e.Cause != fsm.CauseNone:
		env.cover["taken back"]++
	case e.Kind == fsm.TaskAssigned && t.Solo:
		env.cover["ran alone"]++
	}
}

// coverCommand records the coverage of a command's outcomes.
func (env *simEnv) coverCommand(c *fsmpb.Command, r model.Result) {
	verb := string(c.ProtoReflect().WhichOneof(c.ProtoReflect().Descriptor().Oneofs().Get(0)).Name())
	if f := c.GetFire(); f != nil {
		env.coverFires(f, r)
	}
	if s := c.GetSubmit(); s != nil && s.Signal == nil && r.Outcome == "ACCEPTED" {
		for i, id := range r.IDs {
			env.coverUniqueKey(s.GetTasks()[i], r.Outcomes[i], id)
		}
	}
	if len(c.GetRetry().GetArchived())+len(c.GetRetry().GetArchivedBlobs()) > 0 {
		verb = "archived retry"
	}
	outcomes := r.Outcomes
	if c.GetSubmit().GetBatch() != nil {
		verb, outcomes = "submit_batch", nil
	}
	if len(outcomes) == 0 || c.GetStageBatch() != nil {
		outcomes = []string{r.Outcome}
	}
	for _, o := range outcomes {
		env.cover[verb+" "+o]++
	}
	if len(r.Got) > 0 {
		env.cover[verb+" got tasks"]++
	}
	if c.GetForgetRequests() != nil && r.Count > 0 {
		env.cover["request ids forgotten"]++
	}
	if len(r.Aborts) > 0 {
		env.cover[verb+" aborts"]++
	}
}

// coverUniqueKey records the coverage of a submit with a unique key.
func (env *simEnv) coverUniqueKey(s *fsmpb.TaskSpec, outcome string, id uint64) {
	switch {
	case s.GetUniqueKey() == "":
	case outcome == "EXISTING" && s.GetRequestId() == "":
		env.cover["unique key taken"]++
	case outcome == "ACCEPTED":
		for t := range env.table.TasksBefore(id) {
			if t.Extras != nil && t.Extras.UniqueKey == s.GetUniqueKey() && !t.State.Terminal() {
				env.cover["unique key free at the start"]++
			}
		}
	}
}

func (env *simEnv) traceEntry(h fsm.Header, batch []proposal) {
	if env.trace == nil {
		return
	}
	texts := make([]string, 0, len(batch))
	for _, p := range batch {
		texts = append(texts, strings.ReplaceAll(p.command.String(), "\n", " "))
	}
	env.tracef("%d term=%d/%d now=+%.3fs %s", env.index, h.Term, env.leader.term, seconds(h.Now-epoch), strings.Join(slices.Clip(texts), " ; "))
}
