package dashboard

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// peerStatusTimeout is how long another master may take to report its status.
const peerStatusTimeout = 500 * time.Millisecond

// connRefusedText is the error that is shown for a master whose process has exited.
const connRefusedText = "connection refused"

// healthSnapshot is the result of one health check of the cluster by this master. Its results never change.
type healthSnapshot struct {
	takenAt      time.Time
	cluster      healthcheck.Cluster
	results      healthcheck.List
	alerts       []alert
	scanDuration time.Duration // the time spent on the lists of workers and queues
	// disconnected has the sessions of the workers that have no connection to the leader.
	disconnected map[uint64]bool
	// fingerprint changes when a master or a worker changes its state. It leaves out figures that
	// change all the time, such as a master's free disk space.
	fingerprint uint64

	rankOnce sync.Once
	ranked   []rankedFinding // set by rankedFindings
}

// takeHealthSnapshot requests the status of every master and the leader's list of workers, and
// evaluates them. It takes about a second if masters hang.
func (h *Handler) takeHealthSnapshot(ctx context.Context) *healthSnapshot {
	ctx = h.withMasterIdentity(ctx)
	lead, _ := h.cfg.Node.Leader()
	s := &healthSnapshot{takenAt: time.Now(), cluster: healthcheck.Cluster{Leader: lead.Name}}
	members := h.localMembers(ctx)
	s.cluster.Masters = h.fetchStatuses(ctx, members)
	ctx, cancel := context.WithTimeout(ctx, 4*peerStatusTimeout)
	defer cancel()
	var workers []*taskraftv1.Worker
	start := time.Now()
	if lead.Name != "" {
		s.cluster.Members = h.membersFromLeader(ctx, lead, members, s.cluster.Masters)
		workers = h.health.withoutReconnecting(h.allWorkers(ctx, lead), lead)
	}
	s.results.CheckMasters(&s.cluster)
	s.results.CheckWorkers(workers)
	if h.cfg.Node.CaughtUp() {
		if queues, err := h.allQueues(ctx); err == nil { // fails only if this master has just stopped
			s.results.CheckQueues(queues)
		}
		s.alerts = h.findAlerts(ctx)
	}
	s.scanDuration = time.Since(start)
	s.results.Finish()
	s.disconnected = disconnectedSessions(workers)
	s.fingerprint = computeFingerprint(&s.cluster, workers, s.results.Findings)
	return s
}

func computeFingerprint(c *healthcheck.Cluster, workers []*taskraftv1.Worker, findings []healthcheck.Finding) uint64 {
	sum := fnv.New64a()
	for _, m := range c.Masters {
		fmt.Fprintln(sum, m.Name, m.Error, m.Status.GetRole(), m.Status.GetVersion(), m.Status.GetAlarms(), m.Status.GetStartTime().GetSeconds(), m.Lag > maxUpToDateLag)
	}
	for _, m := range c.Members {
		fmt.Fprintln(sum, m.GetName(), m.GetReachable())
	}
	for _, w := range workers {
		fmt.Fprintln(sum, w.GetWorkerId(), w.GetState(), w.GetPushError())
	}
	for _, f := range findings {
		fmt.Fprintln(sum, f.Check, f.Who, f.Queue)
	}
	return sum.Sum64()
}

// withMasterIdentity returns a context whose API calls have the master's own permissions, not those
// of a viewer.
func (h *Handler) withMasterIdentity(ctx context.Context) context.Context {
	caller, err := h.cfg.Callers.Identify(auth.CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Master}})
	if err != nil { // not expected: a master's identity is always accepted
		return ctx
	}
	return auth.NewContext(ctx, caller)
}

func (h *Handler) localMembers(ctx context.Context) []*taskraftv1.Member {
	ctx, cancel := context.WithTimeout(ctx, peerStatusTimeout)
	defer cancel()
	resp, err := h.clusters.ListMembers(ctx, &taskraftv1.ListMembersRequest{})
	if err != nil { // this master has just stopped
		return nil
	}
	return resp.GetMembers()
}

// fetchStatuses requests the status of all members concurrently. Before the cluster has members, it
// checks only this master.
func (h *Handler) fetchStatuses(ctx context.Context, members []*taskraftv1.Member) []healthcheck.Master {
	ctx, cancel := context.WithTimeout(ctx, peerStatusTimeout)
	defer cancel()
	if len(members) == 0 {
		members = []*taskraftv1.Member{{Name: h.cfg.Name}}
	}
	out := make([]healthcheck.Master, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { out[i] = h.fetchStatus(ctx, m) })
	}
	wg.Wait()
	newest := uint64(0)
	for _, m := range out {
		newest = max(newest, m.Status.GetAppliedIndex())
	}
	for i := range out {
		out[i].Lag = newest - min(newest, out[i].Status.GetAppliedIndex())
		if out[i].Name == h.cfg.Name {
			out[i].Sees = members
		}
	}
	return out
}

// fetchStatus requests the status of one master. A master that responds to pings but not to this
// request, perhaps because of a firewall, still counts as alive.
func (h *Handler) fetchStatus(ctx context.Context, m *taskraftv1.Member) healthcheck.Master {
	out := healthcheck.Master{Name: m.GetName(), Address: m.GetGrpc()}
	s, err := new(taskraftv1.GetStatusResponse), error(nil)
	switch {
	case m.GetName() == h.cfg.Name:
		s, err = h.clusters.GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	case m.GetHttp() == "":
		err = errors.New("it has never responded")
	default:
		err = h.cfg.Ask(ctx, m.GetHttp(), "/v1/cluster/status", s)
	}
	switch {
	case err == nil:
		out.Status = s
	case errors.Is(err, syscall.ECONNREFUSED):
		// A refused connection means that the master is down, even if it has answered a recent
		// ping.
		out.Error, m.Reachable = connRefusedText, false
	case m.GetReachable():
		out.Status = &taskraftv1.GetStatusResponse{Name: m.GetName(), ClusterId: h.cfg.Node.ClusterID(), AppliedIndex: m.GetAppliedIndex(), Version: m.GetVersion()}
	case errors.Is(err, context.DeadlineExceeded):
		out.Error = "no response"
	default:
		out.Error = err.Error()
	}
	return out
}

// membersFromLeader returns the members as the leader sees them, or local if the leader cannot be
// asked. It marks a master that refuses connections as unreachable, because the leader takes a
// moment to notice that.
func (h *Handler) membersFromLeader(ctx context.Context, lead leader.Leader, local []*taskraftv1.Member, masters []healthcheck.Master) []*taskraftv1.Member {
	if lead.Self || lead.HTTP == "" {
		return local
	}
	resp := new(taskraftv1.ListMembersResponse)
	if h.cfg.Ask(ctx, lead.HTTP, "/v1/cluster/members", resp) != nil {
		return local
	}
	for _, m := range resp.GetMembers() {
		if slices.ContainsFunc(masters, func(x healthcheck.Master) bool { return x.Name == m.GetName() && x.Error == connRefusedText }) {
			m.Reachable = false
		}
	}
	return resp.GetMembers()
}

// allWorkers lists the workers on the leader, because only the leader knows which of them are
// disconnected.
func (h *Handler) allWorkers(ctx context.Context, lead leader.Leader) []*taskraftv1.Worker {
	// Ignore the error. The next health check asks the leader again.
	all, _ := readAllPages(func(token string) ([]*taskraftv1.Worker, string, error) {
		resp, err := new(taskraftv1.ListWorkersResponse), error(nil)
		if lead.Self {
			resp, err = taskraftv1.NewWorkerServiceClient(h.cfg.Conn).ListWorkers(ctx, &taskraftv1.ListWorkersRequest{PageSize: 1000, PageToken: token, Consistency: stale})
		} else {
			err = h.cfg.Ask(ctx, lead.HTTP, "/v1/workers?consistency=STALE&page_size=1000&page_token="+token, resp)
		}
		return resp.GetWorkers(), resp.GetNextPageToken(), err
	})
	return all
}
