package clustersim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/checker"
)

// submitter submits tasks, reads them and cancels some, one call at a time. It retries each command
// until it gets a response.
type submitter struct {
	*caller
	id            []byte
	token         leader.Token // zero if it has no token
	seq           uint64
	lastSeenIndex uint64 // the highest log index in any response

	ownsSchedules bool
	maxRetryDelay time.Duration
}

func newSubmitter(env *simEnv, i int) *submitter {
	id := binary.BigEndian.AppendUint64(make([]byte, 8), uint64(i+1))
	return &submitter{
		caller: newCaller(env, fmt.Sprintf("c%d", i+1), uint64(200+i)), id: id,
		ownsSchedules: i == 0 && env.swarm.schedules, maxRetryDelay: 300 * time.Millisecond,
	}
}

// run makes calls until the faults stop. It waits for the response to its last call.
func (c *submitter) run(ctx context.Context) {
	if c.ownsSchedules {
		c.createSchedules(ctx)
		defer c.deleteSchedules(ctx)
	}
	for !c.faultsOver.Load() && sleep(ctx, c.randomDuration(c.rng, c.swarm.maxThinkTime)) == nil {
		switch p := c.rng.IntN(100); {
		case c.ownsSchedules && p < 5:
			c.changeSchedule(ctx)
		case p < 60:
			c.submit(ctx)
		case p < 85:
			c.get(ctx)
		case p < 95:
			c.readStale(ctx)
		default:
			c.cancel(ctx)
		}
	}
}

// proposalResult is the response to a command.
type proposalResult struct {
	res fsm.Result
	pos leader.Position
}

// propose sends a command as a numbered call, and retries until it gets a response or ctx is done.
func (c *submitter) propose(ctx context.Context, cmd *fsmpb.Command) (proposalResult, error) {
	c.seq++
	for n := 0; ; n++ {
		numbered := &fsmpb.Command{
			Principal: "client:" + c.name, Kind: cmd.Kind,
			Call: &fsmpb.Call{Client: c.id, Seq: c.seq, AckedBelow: c.seq, Repeat: n > 0},
		}
		i, token := c.leader, c.token
		a, err := callMaster(ctx, c.caller, i, func(ctx context.Context, node *cluster.Node) (proposalResult, error) {
			res, pos, err := node.Propose(leader.WithToken(ctx, token), proto.CloneOf(numbered))
			return proposalResult{res, pos}, err
		})
		if err == nil {
			c.journal.recordAck(masterName(i), a.pos)
			return a, nil
		}
		if errors.Is(err, leader.ErrDiskLow) {
			c.reached("submit refused, disk low")
		}
		if errors.Is(err, leader.ErrUncertain) {
			c.reached("outcome unknown")
		}
		c.switchMaster(err)
		if sleep(ctx, 20*time.Millisecond+c.randomDuration(c.rng, c.maxRetryDelay)) != nil {
			return proposalResult{}, err
		}
	}
}

func (c *submitter) submit(ctx context.Context) {
	spec := c.randomSpec()
	op := checker.Op{Client: c.name, Kind: "submit", Request: spec.RequestId, Call: nowNanos()}
	a, err := c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}})
	op.Return, op.Outcome = nowNanos(), checker.Maybe
	switch {
	case err != nil:
		c.reached("submit given up")
	// The cluster's time has jumped by an hour, so the state machine no longer knows the call.
	case a.res.Outcome == fsm.CallForgotten:
		c.reached("call forgotten")
	case a.res.Outcome != fsm.Accepted || len(a.res.IDs) != 1:
		c.failf("a submit was answered %v %v", a.res.Outcome, a.res.Outcomes)
	default:
		op.Outcome = checker.OK
		op.Task = a.res.IDs[0]
		op.Index = a.pos.Index
		c.lastSeenIndex = max(c.lastSeenIndex, a.pos.Index)
	}
	c.journal.recordCall(op)
}

func (c *submitter) randomSpec() *fsmpb.TaskSpec {
	s := &fsmpb.TaskSpec{
		Queue: []string{"a", "b"}[c.rng.IntN(2)], Kind: "k", ContentDigest: c.rng.Uint64(),
		RequestId: fmt.Sprintf("%s-%d", c.name, c.seq+1), Payload: make([]byte, c.rng.IntN(300)),
		BackoffBase: new(int64(time.Second)), BackoffMax: new(int64(4 * time.Second)),
	}
	if c.rng.IntN(10) == 0 {
		s.Payload = make([]byte, 4<<10)
	}
	if c.rng.IntN(4) == 0 {
		s.Priority = new(int32(c.rng.IntN(5) - 2))
	}
	if c.rng.IntN(5) == 0 {
		s.Delay = c.rng.Int64N(int64(5 * time.Second))
	}
	if c.rng.IntN(4) == 0 {
		s.Timeout = new(int64(time.Second) + c.rng.Int64N(int64(5*time.Second)))
	}
	if c.swarm.kindLimits && c.rng.IntN(5) == 0 {
		if _, ok := c.stateTime(feature.EndCallbacks); ok {
			s.FollowUp = []*fsmpb.TaskSpec{{Queue: "a", Kind: "k"}}
		}
	}
	if c.swarm.holds && c.rng.IntN(2) == 0 {
		s.ConcurrencyKey = fmt.Sprint("k", c.rng.IntN(4))
	}
	return s
}

// get reads an acknowledged task from the leader.
func (c *submitter) get(ctx context.Context) {
	id := c.journal.randomAckedTask(c.rng.IntN)
	if id == 0 {
		return
	}
	op := checker.Op{Client: c.name, Kind: "get", Task: id, Call: nowNanos()}
	t, pos, err := c.read(ctx, c.leader, id, leader.ReadOptions{Level: leader.Linearizable})
	op.Return, op.Outcome = nowNanos(), checker.Fail
	if err != nil {
		c.switchMaster(err)
	} else if t == nil {
		c.failf("task %d was acknowledged, and %s does not know it at entry %d (S1)", id, masterName(c.leader), pos.Index)
	} else {
		op.Outcome = checker.OK
		op.State = t.State.String()
		op.Index = pos.Index
		if t.State == fsm.Succeeded {
			op.Result = string(t.Result)
		}
		c.lastSeenIndex = max(c.lastSeenIndex, pos.Index)
	}
	c.journal.recordCall(op)
}

// readStale makes a stale read from a random master, and checks that it is at least as new as the
// submitter's earlier responses (S13).
func (c *submitter) readStale(ctx context.Context) {
	id := c.journal.randomAckedTask(c.rng.IntN)
	if id == 0 {
		return
	}
	i := c.rng.IntN(len(c.masters))
	seen := c.lastSeenIndex
	_, pos, err := c.read(ctx, i, id, leader.ReadOptions{Level: leader.Stale, MinIndex: seen})
	if err != nil {
		c.reached("read of a follower gave up")
		return
	}
	c.reached("read of a follower")
	if pos.Index < seen {
		c.failf("%s answered with entry %d to who had seen %d (S13)", masterName(i), pos.Index, seen)
	}
}

func (c *submitter) read(ctx context.Context, i int, id uint64, o leader.ReadOptions) (*fsm.Task, leader.Position, error) {
	type readResult struct {
		t   *fsm.Task
		pos leader.Position
	}
	s, err := callMaster(ctx, c.caller, i, func(ctx context.Context, node *cluster.Node) (s readResult, err error) {
		s.pos, err = node.Read(ctx, o, func(m *fsm.Machine) { s.t, _ = m.Task(id) })
		return s, err
	})
	return s.t, s.pos, err
}

func (c *submitter) cancel(ctx context.Context) {
	id := c.journal.randomAckedTask(c.rng.IntN)
	if id == 0 {
		return
	}
	op := checker.Op{Client: c.name, Kind: "cancel", Task: id, Call: nowNanos()}
	a, err := c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}})
	op.Return, op.Outcome = nowNanos(), checker.Maybe
	if err == nil && a.res.Outcome != fsm.CallForgotten {
		op.Outcome, op.Index = checker.OK, a.pos.Index
	}
	c.journal.recordCall(op)
}

func nowNanos() int64 { return time.Now().UnixNano() }
