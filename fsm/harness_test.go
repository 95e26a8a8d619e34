package fsm

import (
	"bytes"
	"flag"
	"fmt"
	"iter"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

var update = flag.Bool("update", false, "rewrite the golden files from what the code does")

// testStartTime is the time of the state machine's clock at the start of every test.
const testStartTime = 1_750_000_000 * Second

// reporter is the subset of *testing.T, *testing.B and *rapid.T that the helpers need.
type reporter interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// testMachine drives a Machine as the log does: every entry is encoded and decoded before it is
// applied.
type testMachine struct {
	reporter
	m     *Machine
	index uint64
	now   int64
	log   [][]byte // the entries so far
}

func newTestMachine(tb reporter) *testMachine {
	return &testMachine{reporter: tb, m: New(), now: testStartTime}
}

// apply applies one entry that consists of the given commands.
func (w *testMachine) apply(commands ...*fsmpb.Command) *Applied {
	w.Helper()
	b, err := EncodeEntry(nil, &Entry{Level: 1, Term: 1, Now: w.now, Commands: commands})
	if err != nil {
		w.Fatal(err)
	}
	w.log = append(w.log, b)
	w.index++
	return applyBytes(w, w.m, w.index, b)
}

// do applies one command and returns its result.
func (w *testMachine) do(c *fsmpb.Command) Result {
	w.Helper()
	return w.apply(c).Results[0]
}

// raiseLevel upgrades the state machine to the newest feature level.
func (w *testMachine) raiseLevel() {
	w.Helper()
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: Level}), finalizeCmd(Level))
	if !w.m.atLevel(Level) {
		w.Fatalf("the table stays at level %d", w.m.level)
	}
}

func applyBytes(tb reporter, m *Machine, index uint64, b []byte) *Applied {
	tb.Helper()
	var d Decoder
	e, err := d.Entry(b)
	if err != nil {
		tb.Fatal(err)
	}
	a := m.Apply(index, 1, e)
	d.Reset()
	poisonItems(e)
	a.Events = slices.Clone(a.Events) // tests inspect the events after the next entry has reused their memory
	return a
}

// poisonItems overwrites the messages that a decoder reuses, to prove that the state does not refer
// to them. It skips the specs of a batch, which the state may retain because protobuf has allocated
// them.
func poisonItems(e *Entry) {
	for _, c := range e.Commands {
		for _, s := range c.GetSubmit().GetTasks() {
			if c.GetSubmit().Batch == nil {
				*s = fsmpb.TaskSpec{Queue: "!", Kind: "!", Payload: []byte("!"), RequestId: "!", Delay: 1, ContentDigest: 1}
			}
		}
		for _, it := range c.GetComplete().GetItems() {
			*it = fsmpb.Completion{Task: 1, Fence: 1, Digest: 1, Result: []byte("!"), ContentType: "!"}
		}
	}
}

// advance moves the clock forward by d, and applies a tick at each due time on the way.
func (w *testMachine) advance(d int64) {
	w.Helper()
	until := w.now + d
	for {
		due := w.m.NextDue()
		if due == 0 || due > until {
			break
		}
		w.now = due
		w.apply(tickCmd())
	}
	w.now = until
}

// task returns a task's record, and fails the test if there is none.
func (w *testMachine) task(id uint64) *Task {
	w.Helper()
	t, _ := w.m.Task(id)
	if t == nil {
		w.Fatalf("task %d is not in the table", id)
	}
	return t
}

// snapshotBytes returns the canonical snapshot of m.
func snapshotBytes(tb reporter, m *Machine) []byte {
	tb.Helper()
	var b bytes.Buffer
	n, err := m.Snapshot().WriteTo(&b)
	if err != nil || n != int64(b.Len()) {
		tb.Fatalf("write snapshot: %d of %d bytes, %v", n, b.Len(), err)
	}
	return b.Bytes()
}

func mustRestore(tb reporter, b []byte) *Machine {
	tb.Helper()
	m, err := Restore(bytes.NewReader(b))
	if err != nil {
		tb.Fatalf("restore: %v", err)
	}
	return m
}

// keyDump is the state of a concurrency key, in a form that tests can compare.
type keyDump struct {
	Held    int
	AtLimit bool
	Lanes   [][]uint64
}

// indexDump holds everything that Restore rebuilds, in a form that tests can compare.
type indexDump struct {
	Counts         map[string][Cancelled + 1]int64
	Bytes          map[string]int64
	Ready          map[string][]uint64 // keyed by the path of each list: queue, pool, class and list name
	Eligible       map[string]int
	Keys           map[string]keyDump
	Terminal       map[string][]index.Key
	Due, Timeouts  []index.Key
	Names, Fires   []namedDeadline
	Large          []namedDeadline
	Fired          map[string][]uint64
	Held, Lost     map[string][][2]uint64
	Alone          map[uint64]int
	Pairs          map[uint64][]string
	Weighted       map[uint64]bool
	Abilities      map[uint64]string
	Clearing, Ends []uint64
	MakeRoom       []uint64
	Taken          map[uint64][]uint64
	NeededParents  map[uint64]int
	Pinned         map[string][]uint64
	Targets        map[uint64][]uint64
	Pursuing       []uint64
	Late           []index.Key
	Reserved       map[uint64]int
	NextDue        int64
	Hash           uint64

	Batches         map[uint64][Cancelled + 1]int64
	BatchIDs        map[batchRequestKey]uint64
	Tokens          tokenIndexDump
	BatchDue        []index.Key
	ResultsDue      []index.Key
	Busy            []uint64
	Staged          stagedSize
	Kids, Notifying map[uint64][]uint64
	Waits           map[uint64]int
	Packed          map[string]int64
	Dead            map[uint64][]index.Key
	DeadIDs         []uint64
	Unique          map[string]uint64
	Search          map[string][]uint64
	Sweeping        []uint64
	Named           map[uint64]int
	Dependents      map[uint64][]uint64
	Users           map[string]int
	Idle            []namedDeadline
	Dry, Full       []keyDeadline
	Left            map[string]map[priorityKey]struct{}
	NamedQueues     int
	Pins            [2]map[uint64]pinCounts
	// miscellaneous indexes as text, such as fan-outs, queue lengths by depth, and the tasks that
	// wait for capacity
	Children map[string]string
}

func dumpIndexes(m *Machine) indexDump {
	x := indexDump{
		Counts: map[string][Cancelled + 1]int64{}, Bytes: map[string]int64{},
		Ready: map[string][]uint64{}, Eligible: map[string]int{}, Keys: map[string]keyDump{}, Terminal: map[string][]index.Key{},
		Pairs: map[uint64][]string{}, Weighted: map[uint64]bool{},
		Abilities: map[uint64]string{},
		Held:      map[string][][2]uint64{}, Lost: map[string][][2]uint64{}, Alone: map[uint64]int{},
		Due: collectKeys(&m.tasksByDueTime), Timeouts: collectKeys(&m.timeouts), Names: slices.Concat(dumpDueNames(m), dumpDueQueues(m)), Large: m.retention.highLimitQueues.Items(), Fires: m.schedules.byLeaderDueTime.Items(), Fired: map[string][]uint64{}, Clearing: m.sessions.sessionsClearingForSoloTask.Keys(), MakeRoom: m.sessions.sessionsReservingResources.Keys(), Taken: map[uint64][]uint64{}, Ends: m.sessions.closedSessionsWithTasks.Keys(), NextDue: m.NextDue(),
		Batches: map[uint64][Cancelled + 1]int64{}, BatchIDs: m.batches.byRequest, Tokens: dumpTokenIndexes(m), BatchDue: collectKeys(&m.batches.byDropTime), ResultsDue: collectKeys(&m.batches.byResultReleaseTime), Busy: m.batches.batchesWithWork.Keys(), Staged: m.batches.totalStagedSize,
		Kids: map[uint64][]uint64{}, Notifying: map[uint64][]uint64{}, Waits: m.dependencies.pendingParentCountByTask, Packed: map[string]int64{}, Dead: map[uint64][]index.Key{}, DeadIDs: m.deadLetters.groupOfTask.Keys(),
		Unique: dumpUniqueKeys(m), Named: maps.Clone(m.dependencies.numStagedDependentsByParent), Search: dumpSearchSets(m), Sweeping: slices.Clone(m.sweeps.unfinishedIDs),
		Hash: m.Hash(), Dependents: map[uint64][]uint64{}, Users: m.refCountByQueue, Idle: m.idleQueues.Items(), NamedQueues: m.queuesReportedByNameCount,
		Pinned: map[string][]uint64{}, Targets: map[uint64][]uint64{}, Pursuing: m.broadcasts.broadcastsWithWork.Keys(), Late: collectKeys(&m.broadcasts.openToNewWorkers), Reserved: map[uint64]int{},
		Dry: m.throttledKeys.Items(), Full: m.refillingKeys.Items(), Left: map[string]map[priorityKey]struct{}{},
		Pins: [2]map[uint64]pinCounts{maps.Clone(m.retention.pinnedTasks), maps.Clone(m.retention.pinnedBatches)}, NeededParents: maps.Clone(m.dependencies.numTasksNeedingSuccessByParent),
	}
	x.Terminal["evictable batches"] = collectKeys(&m.batches.evictionCandidates)
	x.Children = map[string]string{"": fmt.Sprint(m.childTasks.fanOutByChildToUnblock.Keys(), m.admission.capacityWaiters.Items())}
	for session, ids := range m.sessions.waitingWorkflowIDsBySession {
		x.Children[fmt.Sprint("reserved for ", session)] = fmt.Sprint(slices.Collect(ids.From(0)))
	}
	for key, s := range m.childTasks.fanOuts {
		x.Children[fmt.Sprint(key)] = fmt.Sprint(s.numChildrenWithinLimit, s.unstartedChildrenWithinLimit.Keys(), s.limitByBlockedChild.Keys())
	}
	ids := func(o *index.Sorted) (ids []uint64) {
		for _, it := range collectKeys(o) {
			ids = append(ids, it.ID)
		}
		return ids
	}
	pairs := func(f *index.FenceList) (out [][2]uint64) {
		for fence, task := range f.All() {
			out = append(out, [2]uint64{fence, task})
		}
		return out
	}
	for name, q := range m.queueStates {
		x.Children[name] = fmt.Sprint(q.childBacklogByDepth)
		x.Packed[name], x.Left[name] = q.uncreatedBatchTaskCount, q.emptyRoundRobinKeys
		x.Packed[name+" targets"] = q.broadcastTargetBacklog.tasks
		x.Bytes[name+" targets"] = q.broadcastTargetBacklog.bytes
		x.Packed[name+" beside"] = q.runningBroadcasts
		x.Counts[name] = q.taskCountByState
		x.Children[name+" scheduled"] = fmt.Sprint(q.scheduledCounts)
		x.Bytes[name] = q.retentionLists[ordinaryRecord].size.recordBytes + q.retentionLists[ordinaryRecord].size.blobBytes
		x.Bytes[name+" live"] = q.liveBytes
		x.Terminal[name] = collectKeys(&q.retentionLists[ordinaryRecord].removalOrder)
		x.Eligible[name] = q.startableCount
		x.Eligible[name+" gated"] = q.startableWithRequirementsCount
		for class := range numRecordClasses {
			k, at := &q.retentionLists[class], fmt.Sprint(name, " class ", class)
			x.Terminal[at] = collectKeys(&k.removalOrder)
			x.Bytes[at] = k.size.recordBytes + k.size.blobBytes
			x.Packed[at] = k.count
			x.Packed[at+" of all"] = m.retention.counts[class]
		}
		pools := map[string]*readyPool{"": &q.unrestrictedPool}
		maps.Copy(pools, q.pools)
		for labels, p := range pools {
			at := name + "/" + labels
			x.Eligible[at], x.Eligible[at+"/beside"] = p.taskCount, p.startableConcurrentCount
			x.Ready[at+"/beside"], x.Ready[at+"/alone"] = ids(&p.mergedConcurrentTasks), ids(&p.mergedSoloTasks)
			for _, c := range p.groups {
				class := c.key
				if p.findGroup(class) != c {
					panic("a class is not found")
				}
				if c.taskCount == 0 && len(p.groups) > 1 {
					panic("an empty class beside others")
				}
				if c.taskCount == 0 {
					continue
				}
				at := fmt.Sprint(at, "/", class.String(), class.isChildTask)
				x.Eligible[at] = c.taskCount
				for of, f := range map[string]*readyList{"beside": &c.concurrentTasks, "alone": &c.soloTasks} {
					x.Ready[at+"/"+of] = ids(&f.keylessTasks)
					x.Ready[at+"/"+of+"/heads"] = ids(&f.nextTasksOfKeys)
					x.Eligible[at+"/"+of] = f.startableCount
				}
			}
		}
		for _, k := range q.keys {
			state := keyDump{Held: k.runningCount, AtLimit: k.atConcurrencyOrRateLimit}
			for _, keyList := range k.taskLists {
				state.Lanes = append(state.Lanes, ids(&keyList.readyTasks))
			}
			slices.SortFunc(state.Lanes, slices.Compare)
			x.Keys[name+"/"+k.name], x.Terminal[name+"/"+k.name+" line"] = state, collectKeys(&k.orderedTasks)
		}
		x.Ready[name+" failed firsts"] = slices.Collect(q.blockingTasks.From(0))
		x.Packed[name+" dead firsts"] = q.deadBlockingCount
	}
	for queue, limiters := range m.kindLimits.limitersByQueue {
		for kind, l := range limiters {
			x.Children["limit of "+scopeKey(queue, kind)] = fmt.Sprint(l.KindLimit, l.queues, l.runningCount, l.allowedStarts(m.now), l.nextTokenAt)
		}
	}
	for scope, line := range m.followUps.linesByScope {
		x.Children[fmt.Sprint("callbacks of ", scope)] = fmt.Sprint(line.readyCount, line.isOpen, slices.Collect(line.taskIDs.From(0)))
	}
	x.Children["staged bytes"] = fmt.Sprint(m.batches.stagedByQueue, m.batches.stagedByCreator)
	for queue, g := range m.requests.groups {
		x.Packed[queue+" request ids"] = int64(g.keyCount)
	}
	x.Children["finished keys"] = fmt.Sprint(slices.Collect(m.uniqueKeys.finishedTasksByKeyHash.From(index.Key{})))
	for key, ids := range m.uniqueKeys.formerHolderIDsByKey {
		x.Fired["versions of "+key] = slices.Collect(ids.From(0))
	}
	for id, s := range m.sessions.statesByID {
		x.Held[s.rec.Worker+"/"+string(rune('0'+id))] = pairs(&s.taskIDByFence)
		x.Alone[id] = s.exclusiveAttemptCount
		x.Pairs[id] = s.labelKeys
		x.Weighted[id] = s.hasUnequalQueueWeights
		x.Abilities[id] = s.capabilities.Key()
	}
	for id, s := range m.sessions.statesByID {
		x.Reserved[id], x.Taken[id] = s.broadcastTaskCount, s.resourceUseByAttempts
	}
	for name, lane := range m.broadcasts.readyTargets {
		x.Pinned[name] = ids(lane)
	}
	for id, r := range m.broadcasts.targetsByBroadcast {
		x.Targets[id] = r.taskIDs
		if len(r.taskIDs) != len(r.taskIDByWorker) {
			panic("a list of targets with another number of workers")
		}
	}
	for name, f := range m.sessions.lostAttemptsByWorker {
		x.Lost[name] = pairs(f)
	}
	for id, b := range m.batches.states {
		x.Batches[id] = b.taskCountByState
	}
	m.deadLetters.groups.Scan(func(key uint64, g *deadGroupIndex) bool {
		x.Dead[key] = collectKeys(&g.tasks)
		return true
	})
	for parent, dependents := range m.dependencies.dependentsByUnfinishedParent {
		x.Kids[parent] = stillWaiting(m, dependents)
	}
	for parent, dependents := range m.dependencies.dependentsToNotifyByParent {
		x.Notifying[parent] = stillWaiting(m, dependents)
	}
	maps.DeleteFunc(x.Kids, func(_ uint64, dependents []uint64) bool { return len(dependents) == 0 })
	maps.DeleteFunc(x.Notifying, func(_ uint64, dependents []uint64) bool { return len(dependents) == 0 })
	for parent, ids := range m.dependencies.cancelledDependentsByParent {
		x.Dependents[parent] = slices.Collect(ids.From(0))
	}
	for name, ids := range m.schedules.unfinishedIDsBySchedule {
		x.Fired[name] = slices.Collect(ids.From(0))
	}
	return x
}

// dumpDueQueues returns the queues in the heaps of retention, by record class and in sorted order
// within each heap.
func dumpDueQueues(m *Machine) (all []namedDeadline) {
	for _, queues := range slices.Concat(m.retention.queuesByNextRemoval[:], m.retention.longestQueues[:]) {
		sorted := newNamedDeadlineSet()
		for _, e := range queues {
			sorted.Set(e.toNamedDeadline())
		}
		if first, ok := sorted.Min(); ok && first != queues[0].toNamedDeadline() {
			panic("another queue is due first")
		}
		all = append(all, sorted.Items()...)
	}
	return all
}

// dumpUniqueKeys returns the holder of each unique key that a task has. The entry "" has the sizes of
// the indexes.
func dumpUniqueKeys(m *Machine) map[string]uint64 {
	holders := map[string]uint64{"": uint64(m.uniqueKeys.holderIDsByKeyHash.Len()<<32 + m.uniqueKeys.holderIDByScopedKeyHash.Len())}
	for t := range m.TasksBefore(0) {
		if t.Extras != nil && t.Extras.UniqueKey != "" {
			holders[fmt.Sprint(t.Extras.UniqueKey, t.KeyScope())] = m.TaskOfUniqueKey(m.UniqueKeyOf(t))
		}
	}
	return holders
}

// dumpDueNames returns m.namedDeadlines together with the expiry times of the request ids that it does
// not contain yet.
func dumpDueNames(m *Machine) []namedDeadline {
	all := newNamedDeadlineSet()
	for name := range m.namedDeadlines.Scan {
		all.Set(name)
	}
	for _, g := range m.requests.groups {
		for number := range g.expirableKeyNumbers.All {
			r := m.requests.Head(number)
			name := r.id
			if r.scope != 0 {
				name = fmt.Sprint(r.id, "/", r.scope)
			}
			if _, twice := all.Set(namedDeadline{r.expiry(g.idempotencyWindow), dueIdempotencyKeyExpiry, name}); twice {
				panic("a request id is due twice")
			}
		}
	}
	return all.Items()
}

// stillWaiting filters out the dependents that have been cancelled, which stay in the lists until
// they are notified.
func stillWaiting(m *Machine, dependents []uint64) (out []uint64) {
	for _, id := range dependents {
		if t, _ := m.tasks.Get(id); t != nil && t.IsBlocked() {
			out = append(out, id)
		}
	}
	return out
}

// checkMachine compares the indexes and counters of m with recomputed values (S16), and checks that
// its limits hold.
func checkMachine(tb reporter, m *Machine) {
	tb.Helper()
	b := snapshotBytes(tb, m)
	r := mustRestore(tb, b)
	if diff := diffIndexes(dumpIndexes(r), dumpIndexes(m)); diff != "" {
		tb.Fatalf("indexes differ from their recount (-recount +kept):\n%s", diff)
	}
	if again := snapshotBytes(tb, r); !bytes.Equal(b, again) { // C3
		tb.Fatal("the restored table writes another snapshot")
	}
	recountTasks(tb, m)
}

// diffIndexes describes the fields that differ. Tests call it after every entry, so it passes only
// unequal fields to gocmp, which is many times slower than reflect.DeepEqual.
func diffIndexes(a, b indexDump) (diff string) {
	fieldsOfB := reflect.ValueOf(b)
	for field, value := range reflect.ValueOf(a).Fields() {
		x := value.Interface()
		y := fieldsOfB.FieldByIndex(field.Index).Interface()
		if reflect.DeepEqual(x, y) {
			continue
		}
		if d := gocmp.Diff(x, y, gocmp.AllowUnexported(namedDeadline{}, keyDeadline{}, priorityKey{}, stagedSize{}, batchRequestKey{}), cmpopts.EquateEmpty()); d != "" {
			diff += field.Name + ": " + d
		}
	}
	return diff
}

// recountTasks counts the tasks of each queue without the indexes, compares the results with the
// counters, and checks each task's invariants.
func recountTasks(tb reporter, m *Machine) {
	tb.Helper()
	counts := make(map[string][Cancelled + 1]int64)
	total := make(map[string]uint64)
	last := uint64(1<<64 - 1)
	live := make(map[string]int64)
	unique := make(map[KeyQuery]uint64)
	for t := range m.TasksBefore(0) {
		c := counts[t.Queue]
		c[t.State]++
		counts[t.Queue] = c
		total[t.Queue]++
		if t.ID >= last {
			tb.Fatalf("task %d after task %d", t.ID, last)
		}
		last = t.ID
		if !t.State.Terminal() {
			live[t.Queue] += int64(len(t.Payload)) + record.InputBlobBytes(t.Blobs())
			if m.lastAttemptEndedSinceLevel6(t) {
				live[t.Queue] += int64(len(t.Result)) + record.BlobSize(t.Blobs().GetResult())
			}
			for _, ref := range t.Steps().OwnedBlobs() {
				live[t.Queue] += record.BlobSize(ref)
			}
			if has := slices.ContainsFunc(t.Steps().Done, func(s Step) bool { return s.Kind != StepSignal }); has != t.HasSteps {
				tb.Fatalf("task %d: workers that know no steps get it: %v, want %v", t.ID, !t.HasSteps, !has)
			}
			for _, d := range t.Steps().Done {
				live[t.Queue] += int64(len(d.Name) + len(d.Result) + len(d.Blob) + len(d.ContentType) + len(d.Error) + len(d.Sender) + len(d.RequestID))
			}
			for w := range t.Steps().Open() {
				if w.Fence != 0 {
					live[t.Queue] += int64(len(w.Name) + len(w.Group))
				}
			}
			if t.Extras != nil {
				live[t.Queue] += int64(t.Extras.FollowUpBytes)
			}
			if x := t.Extras; x != nil && x.UniqueKey != "" && x.ReplacedBy == 0 && !x.HasSuccessor && (!x.UntilStart || (t.Attempts == 0 && (x.Broadcast == nil || x.Broadcast.Until == 0))) {
				if other := unique[m.UniqueKeyOf(t)]; other != 0 { // S20
					tb.Fatalf("tasks %d and %d live with unique key %s", other, t.ID, x.UniqueKey)
				}
				unique[m.UniqueKeyOf(t)] = t.ID
			}
		}
		if t.Failures > t.MaxAttempts || t.SoloCrashes > PoisonCrashes || t.State.Terminal() != (t.FinishedAt != 0) { // S8
			tb.Fatalf("task %d out of bounds: %+v", t.ID, t)
		}
		if name := t.Schedule(); name != "" && t.IsBlocked() {
			if m.schedules.blockedIDsBySchedule[name].Len() >= m.schedules.unfinishedIDsBySchedule[name].Len() {
				tb.Fatalf("S30: task %d waits for its turn, which no task of schedule %s has", t.ID, name)
			}
		} else if t.IsChild() && t.IsBlocked() {
			checkHeldCall(tb, m, t)
		} else if t.Extras != nil && (t.Generation == 1 || t.IsBlocked()) {
			checkParents(tb, m, t)
		}
	}
	checkSearches(tb, m)
	checkBlobs(tb, m)
	checkAmounts(tb, m)
	for s := range m.Sweeps() {
		if s.Matched != s.Cancelled+s.Ended+s.Left || ((s.FinishedAt != 0) && s.Left > 0) {
			tb.Fatalf("sweep %d does not add up: %+v", s.ID, s)
		}
	}
	for q := range m.QueuesAfter("") {
		if used := isQueueUsed(m, q); m.atLevel(2) && used != (q.IdleSince == 0) {
			tb.Fatalf("queue %s: used %v, idle since %d", q.Name, used, q.IdleSince)
		}
		if q.LiveBytes != live[q.Name] {
			tb.Fatalf("queue %s says %d bytes live, recount %d", q.Name, q.LiveBytes, live[q.Name])
		}
		if q.Counts != counts[q.Name] || q.SubmittedTotal+uint64(m.queueStates[q.Name].rec.tasksMovedInMinusOut) != total[q.Name]+q.TrimmedTotal {
			tb.Fatalf("queue %s says %v, %d submitted, %d trimmed; recount %v, %d",
				q.Name, q.Counts, q.SubmittedTotal, q.TrimmedTotal, counts[q.Name], total[q.Name])
		}
	}
}

// isQueueUsed reports whether a queue has tasks, settings, sessions or schedules, without relying
// on Machine.refCountByQueue.
func isQueueUsed(m *Machine, q *Queue) bool {
	used := q.Paused || q.Unfinished() > 0 || q.Counts != [Cancelled + 1]int64{} || proto.Size(q.Settings) > 0 || m.countStagedForQueue(q.Name) > 0
	for s := range m.Sessions() {
		used = used || slices.ContainsFunc(s.Queues, func(w QueueWeight) bool { return w.Queue == q.Name })
	}
	for s := range m.SchedulesAfter("") {
		used = used || queueName(s.Task.GetQueue()) == q.Name
	}
	return used
}

// dumpSearchSets returns the non-empty sets of the search index.
func dumpSearchSets(m *Machine) map[string][]uint64 {
	out := make(map[string][]uint64)
	add := func(name string, s *index.IDSet) {
		if s.Len() > 0 {
			out[name] = slices.Collect(s.From(0))
		}
	}
	sets, labelled := m.searchIndex.Contents()
	for name, s := range sets {
		add(name, s)
	}
	for name, q := range m.queueStates {
		add("queue "+name, &q.taskIDs)
	}
	out["labelled"] = []uint64{uint64(labelled)}
	for t := range m.TasksBefore(0) {
		for _, label := range t.Labels() {
			if name := "label " + label.Key + "=" + label.Value; out[name] == nil {
				s := m.buildQuery(&fsmpb.TaskFilter{Labels: []*fsmpb.Label{{Key: label.Key, Value: label.Value}}})
				add(name, s.IDs())
			}
		}
	}
	m.deadLetters.groups.Scan(func(key uint64, g *deadGroupIndex) bool {
		add("group "+strconv.FormatUint(key, 16), &g.ids)
		return true
	})
	return out
}

// checkParents checks that a task waits exactly until all of its parents have finished, and does
// not proceed if one of them did not succeed (S15).
func checkParents(tb reporter, m *Machine, t *Task) {
	tb.Helper()
	open, failed := 0, false
	for _, p := range t.Extras.After {
		u, _ := m.tasks.Get(p.Task)
		switch {
		case u == nil && m.batches.findDeferred(p.Task) != nil:
			open++
		case u == nil || u.Generation > p.Generation: // the parent has finished, with an unknown outcome
		case !u.State.Terminal():
			open++
		default:
			failed = failed || u.State != Succeeded
		}
	}
	allNotified := m.dependencies.notifyProgressByParent.Len() == 0
	switch {
	case t.State.Terminal():
	case t.Extras.Waiting && allNotified && open == 0:
		tb.Fatalf("task %d waits for parents that have ended: %+v", t.ID, t.Extras)
	case !t.Extras.Waiting && open > 0:
		tb.Fatalf("S15: task %d is %s before %d of its parents have ended: %+v", t.ID, t.State, open, t.Extras)
	case t.Generation > 2: // an earlier retry may have started the task without waiting for its parents
	case failed && allNotified && !t.Extras.AfterRun:
		tb.Fatalf("task %d is %s though a parent did not succeed: %+v", t.ID, t.State, t.Extras)
	}
}

// checkHeldCall checks that a child task is held only while its caller waits for it, and while
// earlier tasks fill its group's limit. Otherwise nothing would ever release it.
func checkHeldCall(tb reporter, m *Machine, t *Task) {
	tb.Helper()
	if m.atLevel(5) {
		if f := t.Extras.FanOut; f == nil || (m.childTasks.fanOuts[fanOutKey{t.Extras.Follows, f.Group}].numChildrenWithinLimit == 0 && !m.HasPendingWork()) {
			tb.Fatalf("S37: task %d is held although no task of its fan-out has a place", t.ID)
		}
		return
	}
	caller, ok := m.tasks.Get(t.Extras.Follows)
	if !ok || caller.State.Terminal() {
		tb.Fatalf("task %d is held although its caller %d has finished", t.ID, t.Extras.Follows)
	}
	calls := caller.Steps().Calls
	at := slices.IndexFunc(calls, func(w *Wait) bool { return w.Task == t.ID })
	if at < 0 {
		tb.Fatalf("task %d is held although its caller %d does not wait for it", t.ID, caller.ID)
	}
	ahead := uint32(0)
	for _, w := range calls[:at] {
		if w.Group == calls[at].Group {
			ahead++
		}
	}
	if limit := calls[at].Limit; limit == 0 || ahead < limit {
		tb.Fatalf("task %d is held behind %d tasks of a group whose limit is %d", t.ID, ahead, limit)
	}
}

// checkSameApplied checks that two state machines have returned the same results and events for an
// entry (C4).
func checkSameApplied(tb reporter, want, got *Applied) {
	tb.Helper()
	normalizeExtras := gocmp.Transformer("extra", func(x *TaskExtras) TaskExtras { // nil extras are equal to empty extras
		if x == nil {
			return TaskExtras{RareExtras: &record.NoRareExtras}
		}
		return *x
	})
	due := cmpopts.AcyclicTransformer("due", func(e Event) Event {
		if e.Kind == TaskTrimmed {
			e.Task = removedTask(tb, &e)
		}
		if e.Due {
			e.Task = new(*e.Task)
			x := e.Task.EditExtras()
			e.Task.Payload = nil
			e.Task.RequestID = ""
			e.Task.SubmittedAt = 0
			x.Labels = nil
			x.Trace = nil
			e.Task.RehashSubmitted()
		}
		return e
	})
	if diff := gocmp.Diff(want, got, protocmp.Transform(), cmpopts.EquateEmpty(), normalizeExtras, due, cmpopts.IgnoreUnexported(Event{}), gocmp.AllowUnexported(Task{}, TaskExtras{}, RareExtras{}, Steps{}, record.HandlerState{}, record.HandlerReports{}), cmpopts.IgnoreFields(TaskExtras{}, "sharedNumber", "sharedHash")); diff != "" {
		tb.Fatalf("two machines answer differently (-one +other):\n%s", diff)
	}
}

type sortedList interface {
	From(index.Key) iter.Seq[index.Key]
	Len() int
}

func collectKeys(s sortedList) []index.Key {
	all := slices.Collect(s.From(index.Key{Priority: math.MaxInt32, At: math.MinInt64}))
	if len(all) != s.Len() {
		panic("a list of another length")
	}
	return all
}
