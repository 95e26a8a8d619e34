package clustersim

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/checker"
)

// firstTenant is the client number, for newSubmitter, of the first tenant. The other tenants have
// the following numbers.
const firstTenant = 42

// tenantKind marks the tasks of tenants, all of which must finish (L1).
const tenantKind = "tenant"

// tenant debounces tasks and uploads batches, with a token that is limited to one queue and has a
// rate limit. Different tenants use the same unique keys and batch request ids. The model checks
// every result when it replays the log.
type tenant struct {
	*submitter
	queue   string
	uploads int
}

func (c *tenant) run(ctx context.Context) {
	for !c.faultsOver.Load() && sleep(ctx, c.randomDuration(c.rng, 6*time.Second)) == nil {
		switch p := c.rng.IntN(10); {
		// Wait until the archive is enabled, which shows that the feature level is high enough for
		// all these commands.
		case !c.hasArchive():
		case c.token.Number == 0:
			c.getToken(ctx)
		case p == 0: // the tenant notices the removal at its next call
			c.asOperator(ctx, &fsmpb.Command{Kind: &fsmpb.Command_RemoveToken{RemoveToken: &fsmpb.RemoveToken{Name: c.name}}})
		case p < 3:
			c.uploadBatch(ctx)
		default:
			c.debounce(ctx)
		}
	}
}

func (c *tenant) asOperator(ctx context.Context, cmd *fsmpb.Command) {
	own := c.token
	c.token = leader.Token{}
	c.proposeUntilApplied(ctx, cmd)
	c.token = own
}

func (c *tenant) getToken(ctx context.Context) {
	sum := sha256.Sum256(fmt.Append(nil, c.name, c.seq))
	c.asOperator(ctx, &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{
		Name: c.name, Rights: []string{"submit:" + c.queue}, Rate: 2,
		Secrets: []*fsmpb.TokenSecret{{Id: sum[:16], Sum: sum[:], ClusterKey: sum[16:]}},
	}}})
	if n := c.leaderNode(); n != nil {
		_, _ = n.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { // after a failure, the tenant tries again later
			if t := m.Tokens().Named(c.name); t != nil {
				c.token = leader.Token{Number: t.Number, Revision: t.Revision, Name: t.Name}
			}
		})
	}
}

// proposeWithToken sends a command with the tenant's token, and reports whether it was accepted.
func (c *tenant) proposeWithToken(ctx context.Context, cmd *fsmpb.Command) (fsm.Result, bool) {
	a, _ := c.propose(ctx, cmd)
	c.reached("tenant answered " + a.res.Outcome.String())
	if a.res.Outcome == fsm.TokenChanged {
		c.token = leader.Token{}
	}
	return a.res, a.res.Outcome == fsm.Accepted
}

// newTask returns a task that may enter the log at most once (S3).
func (c *tenant) newTask(item int) *fsmpb.TaskSpec {
	intentKey := fmt.Sprintf("%s-%d-%d", c.name, c.seq+1, item)
	c.journal.recordCall(checker.Op{Client: c.name, Kind: "submit", Intent: intentKey, Call: nowNanos(), Return: nowNanos(), Outcome: checker.Maybe})
	return &fsmpb.TaskSpec{Queue: c.queue, Kind: tenantKind, Payload: []byte(intentPrefix + intentKey), MaxAttempts: new(uint32(2))}
}

func (c *tenant) debounce(ctx context.Context) {
	s := c.newTask(0)
	s.UniqueKey = []string{c.name, "shared"}[c.rng.IntN(2)]
	s.Replace = true
	s.Delay = int64(c.randomDuration(c.rng, 5*time.Second))
	r, ok := c.proposeWithToken(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{s}}}})
	if ok && r.Outcomes[0] == fsm.Replaced {
		c.reached("task debounced")
	}
}

// uploadBatch stages a batch with a callback in two chunks, commits it, and may cancel it.
func (c *tenant) uploadBatch(ctx context.Context) {
	const chunks = 2
	c.uploads++
	spec := &fsmpb.BatchSpec{RequestId: fmt.Sprint(c.uploads), FollowUp: []*fsmpb.TaskSpec{c.newTask(0)}}
	b, ok := c.proposeWithToken(ctx, &fsmpb.Command{Kind: &fsmpb.Command_OpenBatch{OpenBatch: &fsmpb.OpenBatch{Batch: spec}}})
	for i := uint64(0); ok && i < chunks; i++ {
		stage := &fsmpb.StageBatch{Batch: b.Batch, Offset: 2 * i, Digest: i, Tasks: []*fsmpb.TaskSpec{c.newTask(0), c.newTask(1)}}
		stage.Tasks[1].AfterItems = []uint32{0}
		_, ok = c.proposeWithToken(ctx, &fsmpb.Command{Kind: &fsmpb.Command_StageBatch{StageBatch: stage}})
	}
	if !ok {
		return
	}
	if _, ok = c.proposeWithToken(ctx, &fsmpb.Command{Kind: &fsmpb.Command_CommitBatch{CommitBatch: &fsmpb.CommitBatch{Batch: b.Batch, Total: 2 * chunks}}}); ok {
		c.reached("batch committed")
	}
	if ok && c.rng.IntN(4) == 0 {
		c.proposeWithToken(ctx, &fsmpb.Command{Kind: &fsmpb.Command_CancelBatch{CancelBatch: &fsmpb.CancelBatch{Batch: b.Batch}}})
	}
}
