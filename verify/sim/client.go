package sim

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// client submits tasks and manages them as users do. It retries each call until it gets a response.
type client struct {
	env           *simEnv
	id            []byte
	token         string // the token's name; empty: the client has the cluster key
	tokenNumber   uint64 // the number of the token with which it has authenticated; 0: none
	seq           uint64
	openCalls     []*call // calls without a response, ordered by seq
	answeredCalls []*call
	acked         []uint64 // the ids of acknowledged tasks

	parents []uint64 // the parents of the tasks that it staged last
}

type call struct {
	hasDigest   bool // every send of the call has a digest
	seq         uint64
	tokenNumber uint64 // the number of the client's token
	command     *fsmpb.Command
	result      *fsm.Result
}

func newClient(env *simEnv, i int) *client {
	c := &client{env: env, id: binary.BigEndian.AppendUint64(make([]byte, 8), uint64(i+1))}
	if env.cfg.tokens && env.chance(0.6) {
		c.token = tokenNames[env.rng.IntN(len(tokenNames))]
	}
	return c
}

// run makes a random call, and schedules the next one, until the faults stop.
func (c *client) run() {
	if c.env.faultsOver {
		return
	}
	c.startCall(c.nextCommand())
	c.env.after(c.env.rng.Int64N(400*millisecond), c.run)
}

func (c *client) nextCommand() *fsmpb.Command {
	env := c.env
	switch {
	case env.chance(env.cfg.cancelRate):
		if env.chance(0.6) {
			return &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: c.randomTaskIDs(), Reason: []string{"", "enough"}[env.rng.IntN(2)]}}}
		}
		if env.atLevel2() && env.chance(0.2) {
			return &fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: c.randomTaskIDs()}}}
		}
		return c.retryCommand()
	case env.canRetryArchived() && env.chance(0.08):
		return c.retryArchived()
	case env.hasFeature(feature.Updates) && env.chance(env.cfg.updateRate):
		return c.updateCommand()
	case env.chance(env.cfg.bulkRate):
		return c.bulkCommand()
	case env.chance(env.cfg.operatorRate):
		return c.workerCommand()
	case env.cfg.broadcasts && env.chance(0.04):
		return c.broadcastOperatorCommand()
	case env.hasSteps() && env.chance(0.1), env.hasSteps() && env.hasFeature(feature.Workflows) && env.chance(0.2):
		return c.signalCommand()
	case env.hasFeature(feature.Cascades) && len(env.workflows) > 0 && env.chance(0.03):
		return c.submitChildCopy()
	case env.hasBlobs() && env.chance(0.05):
		return &fsmpb.Command{Kind: &fsmpb.Command_ReleaseAttachments{ReleaseAttachments: &fsmpb.ReleaseAttachments{Tasks: c.randomTaskIDs()}}}
	case env.hasFeature(feature.LastProgress) && env.chance(0.05):
		return c.saveProgressCommand()
	case (env.cfg.schedules || env.hasApps()) && env.chance(0.1):
		return c.scheduleCommand()
	case env.chance(0.02):
		d := &fsmpb.Delete{Tasks: c.randomTaskIDs(), Archived: env.hasFeature(feature.Archive) && env.chance(0.5)}
		d.SkipRemoved = env.hasFeature(feature.GroupedChanges) && len(d.Tasks)%2 == 0
		return &fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: d}}
	case env.atLevel2() && env.chance(0.02):
		return &fsmpb.Command{Kind: &fsmpb.Command_ForgetRequests{ForgetRequests: &fsmpb.ForgetRequests{RequestIds: []string{c.randomRequestID(), c.randomRequestID()}}}}
	case len(c.parents) > 0 && env.chance(0.1):
		return &fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: c.parents}}}
	case env.chance(0.03):
		if env.chance(0.4) {
			return c.createOrDeleteQueue()
		}
		paused := env.chance(0.4)
		return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: c.randomQueue(), Paused: &paused}}}
	}
	if env.countUnfinished() > maxBacklog {
		return &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: c.randomTaskIDs()}}}
	}
	if env.cfg.batches && env.chance(0.2) {
		return c.batchCommand()
	}
	s := &fsmpb.Submit{}
	for range 1 + env.rng.IntN(4) {
		s.Tasks = append(s.Tasks, c.randomSpec())
	}
	env.shareOneKey(s.Tasks)
	c.addDependencies(s.Tasks)
	c.debounce(s.Tasks)
	if env.atLevel2() && env.chance(0.1) {
		s.Until = env.now + env.rng.Int64N(200*millisecond)
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: s}}
}

// debounce makes half of the specs with a unique key replace the task that holds the key. It draws
// no random numbers, so that seeds whose numbers are fixed in tests keep producing the same runs.
func (c *client) debounce(specs []*fsmpb.TaskSpec) {
	for _, s := range specs {
		if n := s.ContentDigest; s.UniqueKey != "" && n%2 == 0 && c.env.atLevel2() {
			s.Replace = true
			s.AtLatest = int64(n/2%4) * 3 * second
			s.Payload = fmt.Appendf(nil, "%d", n%1000)
		}
	}
}

// maxBacklog limits the number of unfinished tasks, because the model scans every task and is slow.
const maxBacklog = 80

func (env *simEnv) countUnfinished() (n int64) {
	for q := range env.table.QueuesAfter("") {
		n += q.Unfinished()
	}
	return n
}

// randomTaskIDs returns one to three task ids. Most are recently acknowledged, but some may not
// exist.
func (c *client) randomTaskIDs() (ids []uint64) {
	for range 1 + c.env.rng.IntN(3) {
		ids = append(ids, 1+c.env.rng.Uint64N(60))
		if n := len(c.acked); n > 0 && c.env.chance(0.8) {
			ids[len(ids)-1] = c.acked[max(0, n-1-c.env.rng.IntN(10))]
		}
	}
	return ids
}

func (c *client) randomQueue() string { return []string{"a", "b"}[c.env.rng.IntN(2)] }

func (c *client) randomRequestID() string { return fmt.Sprintf("r%d", c.env.rng.IntN(40)) }

func (c *client) randomSpec() *fsmpb.TaskSpec {
	env := c.env
	s := &fsmpb.TaskSpec{Queue: c.randomQueue(), Kind: "k", ContentDigest: env.rng.Uint64()}
	env.maybeChangeKind(s)
	if env.chance(0.3) {
		s.Priority = new(int32(env.rng.IntN(5) - 2))
	}
	if env.chance(0.2) {
		s.Delay = env.rng.Int64N(5 * second)
	}
	if s.Delay == 0 && env.chance(0.05) {
		s.RunAt = env.now + env.rng.Int64N(10*second)
	}
	if env.cfg.ageing && env.chance(0.2) { // at a full second, so that waiting times equal whole steps of priority
		s.Delay, s.RunAt = 0, env.now-env.now%second+env.rng.Int64N(4)*second
	}
	if env.cfg.bulkRate > 0 && env.chance(0.2) {
		s.Labels = []*fsmpb.Label{{Key: "tenant", Value: "7"}}
	}
	if env.cfg.shortTimeouts && env.chance(0.3) {
		s.Timeout = new(100*millisecond + env.rng.Int64N(2*second))
	}
	if env.chance(0.3) {
		s.MaxAttempts = new(uint32(1 + env.rng.IntN(4)))
	}
	if env.chance(0.3) {
		s.BackoffBase, s.BackoffMax = new(env.rng.Int64N(second)), new(env.rng.Int64N(3*second))
	}
	if env.chance(0.1) {
		s.ExpiresIn = 1 + env.rng.Int64N(3*second)
	}
	if env.hasFeature(feature.Workflows) && env.chance(0.1) {
		s.Deadline = 1 + env.rng.Int64N(6*second)
	}
	if env.chance(0.2) {
		s.Retain = new(env.rng.Int64N(20 * second))
	}
	env.addOpaqueContent(s)
	if env.cfg.labels && env.chance(0.2) {
		s.Require = []*fsmpb.Label{{Key: "gpu", Value: "a100"}}
	}
	if (env.cfg.limits || env.cfg.ordered || env.hasHolds()) && env.chance(0.4) {
		s.ConcurrencyKey = []string{"x", "limit=2:y"}[env.rng.IntN(2)]
	}
	if env.cfg.unique && env.chance(0.3) {
		s.UniqueKey, s.UniqueUntilStart = fmt.Sprintf("u%d", env.rng.IntN(4)), env.chance(0.3)
		s.UniqueUntilResolved = env.hasFeature(feature.ResolvedKeys) && env.chance(0.4)
	}
	if env.cfg.broadcasts && env.chance(0.05) {
		c.makeBroadcast(s)
	}
	env.addResourceNeeds(s)
	if env.cfg.batches && env.chance(0.1) {
		s.OnSuccess, s.OnDead = []*fsmpb.TaskSpec{c.followUp()}, []*fsmpb.TaskSpec{c.followUp()}
	}
	c.maybeAddEndCallbacks(s)
	if env.chance(0.2) {
		s.RequestId = c.randomRequestID()
		s.ContentDigest = uint64(env.rng.IntN(2))
	}
	return s
}

// addDependencies gives the tasks of one call random parents. Sometimes these form a cycle or do
// not exist.
func (c *client) addDependencies(specs []*fsmpb.TaskSpec) {
	for _, s := range specs {
		if !c.env.cfg.dependencies || c.env.chance(0.7) {
			continue
		}
		s.AfterRun = c.env.chance(0.3)
		if n := len(c.acked); n > 0 && c.env.chance(0.7) {
			s.After = []uint64{c.acked[max(0, n-1-c.env.rng.IntN(10))], c.acked[n-1]}
		}
		if c.env.chance(0.4) {
			s.AfterItems = []uint32{c.env.rng.Uint32N(uint32(len(specs)))}
		}
		if c.env.chance(0.03) {
			s.After = append(s.After, 1+c.env.rng.Uint64N(60))
		}
	}
}

// startCall numbers a command, and sends it until it gets a response.
func (c *client) startCall(command *fsmpb.Command) {
	if !c.authenticate() {
		return
	}
	c.seq++
	command = c.env.withBlobs(command, c.tokenNumber)
	req := &call{seq: c.seq, tokenNumber: c.tokenNumber, command: command, hasDigest: c.env.hasFeature(feature.CallDigests)}
	command.Principal = "client:sim"
	c.openCalls = append(c.openCalls, req)
	c.sendCall(req, false)
}

func (c *client) ackedBelow() uint64 {
	if len(c.openCalls) > 0 {
		return c.openCalls[0].seq
	}
	return c.seq + 1
}

func (c *client) sendCall(req *call, repeat bool) {
	env := c.env
	token := env.table.Tokens().Numbered(req.tokenNumber)
	if req.tokenNumber != 0 && token == nil { // the token was removed, so the client cannot authenticate
		c.openCalls = slices.DeleteFunc(c.openCalls, func(o *call) bool { return o == req })
		return
	}
	command := &fsmpb.Command{
		Principal: req.command.Principal, Kind: req.command.Kind,
		Call: &fsmpb.Call{Client: c.id, Seq: req.seq, AckedBelow: c.ackedBelow(), Repeat: repeat, Digest: env.callDigest(req.seq)},
	}
	stampToken(command, token)
	env.send(func() {
		env.propose(command, func(r fsm.Result) { env.send(func() { c.handleResult(req, r) }) })
	})
	env.after(500*millisecond+env.rng.Int64N(second), func() {
		if slices.Contains(c.openCalls, req) {
			c.sendCall(req, true)
		}
	})
}

// handleResult records the first result of a call, and compares later results with it (S3).
func (c *client) handleResult(req *call, r fsm.Result) {
	if r.Outcome == fsm.TokenChanged || req.tokenNumber != c.tokenNumber {
		// If the token was modified, the call is retried with the token's current revision. If the
		// token was replaced, the call was abandoned together with it.
		return
	}
	// The first send of a call can get CallReused if it arrives after its own retry has been
	// answered.
	if r.Outcome == fsm.CallForgotten || r.Outcome == fsm.CallReused {
		if req.result == nil && c.env.cover["clock jumped"] == 0 {
			failf("call %d has no answer yet and is forgotten (S3)", req.seq)
		}
		c.openCalls = slices.DeleteFunc(c.openCalls, func(o *call) bool { return o == req })
		return
	}
	if req.result != nil {
		if (c.env.cover["clock jumped"] == 0 && !slices.Equal(req.result.IDs, r.IDs)) || (c.env.cover["clock jumped"] == 0 && req.result.Outcome != r.Outcome) {
			failf("call %d was answered %v %v, and now %v %v (S3)", req.seq, req.result.Outcome, req.result.IDs, r.Outcome, r.IDs)
		}
		return
	}
	req.result = &r
	c.openCalls = slices.DeleteFunc(c.openCalls, func(o *call) bool { return o == req })
	c.answeredCalls = append(c.answeredCalls, req)
	switch {
	case r.Outcome != fsm.Accepted:
	case req.command.GetSweep() != nil: // the id is the sweep's
	// The response has only the id of the batch's first task. The batch has Count consecutive ids,
	// and Count may be 0.
	case req.command.GetCommitBatch() != nil:
		for i := range r.Count {
			c.acked = append(c.acked, r.IDs[0]+i)
		}
	default:
		c.acked = append(c.acked, r.IDs...)
	}
}

// repeatAnswered sends an answered call again, as if a message had been delayed for a long time.
func (c *client) repeatAnswered() {
	if len(c.answeredCalls) == 0 {
		return
	}
	req := c.answeredCalls[max(0, len(c.answeredCalls)-1-c.env.rng.IntN(5))]
	command := &fsmpb.Command{
		Principal: req.command.Principal, Kind: req.command.Kind,
		Call: &fsmpb.Call{Client: c.id, Seq: req.seq, AckedBelow: min(req.seq, c.ackedBelow()), Repeat: c.env.chance(0.5), Digest: c.env.callDigest(req.seq)},
	}
	token := c.env.table.Tokens().Numbered(req.tokenNumber)
	if req.tokenNumber != 0 && token == nil {
		return
	}
	stampToken(command, token)
	if c.env.hasFeature(feature.CallDigests) && c.env.chance(0.3) {
		c.sendFromClone(req, command)
		return
	}
	c.env.cover["call echoed"]++
	c.env.send(func() { c.env.propose(command, func(r fsm.Result) { c.handleResult(req, r) }) })
}

// checkAcked checks that the state machine knows every acknowledged task (S1).
func (c *client) checkAcked() {
	for _, id := range c.acked {
		if _, known := c.env.table.Task(id); id != 0 && !known {
			failf("task %d was acknowledged and is not there (S1)", id)
		}
	}
}
