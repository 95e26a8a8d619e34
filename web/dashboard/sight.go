package dashboard

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/explain/findings"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// peerStatusTimeout is how long another master may take to say how it is.
const peerStatusTimeout = 500 * time.Millisecond

// connRefusedText is why a master does not answer whose process has ended.
const connRefusedText = "connection refused"

// healthSnapshot is what this master has found out about the cluster at one moment. It is frozen.
type healthSnapshot struct {
	takenAt      time.Time
	cluster      findings.Cluster
	results      findings.List
	alerts       []alert
	scanDuration time.Duration // to read the lists of workers and queues
}

// takeHealthSnapshot asks every master how it is, and the leader for its workers. With masters that hang it takes
// a second.
func (h *Handler) takeHealthSnapshot(ctx context.Context) *healthSnapshot {
	ctx = h.withMasterIdentity(ctx)
	lead, _ := h.cfg.Node.Leader()
	s := &healthSnapshot{takenAt: time.Now(), cluster: findings.Cluster{Leader: lead.Name}}
	members := h.localMembers(ctx)
	s.cluster.Masters = h.fetchStatuses(ctx, members)
	ctx, cancel := context.WithTimeout(ctx, 4*peerStatusTimeout)
	defer cancel()
	var workers []*taskraftv1.Worker
	start := time.Now()
	if lead.Name != "" {
		s.cluster.Members = h.membersFromLeader(ctx, lead, members, s.cluster.Masters)
		workers = h.allWorkers(ctx, lead)
	}
	s.results.CheckMasters(&s.cluster)
	s.results.CheckWorkers(workers)
	if h.cfg.Node.CaughtUp() {
		if queues, err := h.allQueues(ctx); err == nil { // else this master has just stopped
			s.results.CheckQueues(queues)
		}
		s.alerts = h.findAlerts(ctx)
	}
	s.scanDuration = time.Since(start)
	s.results.Finish()
	return s
}

// withMasterIdentity returns a context for calls that this master makes for itself.
func (h *Handler) withMasterIdentity(ctx context.Context) context.Context {
	caller, err := h.cfg.Callers.Identify(auth.CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Master}})
	if err != nil { // a master may always
		return ctx
	}
	return auth.NewContext(ctx, caller)
}

func (h *Handler) localMembers(ctx context.Context) []*taskraftv1.Member {
	ctx, cancel := context.WithTimeout(ctx, peerStatusTimeout)
	defer cancel()
	resp, err := h.clusters.ListMembers(ctx, &taskraftv1.ListMembersRequest{})
	if err != nil { // it has just stopped
		return nil
	}
	return resp.GetMembers()
}

// fetchStatuses asks all members at once. Before there are any, this master has only itself to look at.
func (h *Handler) fetchStatuses(ctx context.Context, members []*taskraftv1.Member) []findings.Master {
	ctx, cancel := context.WithTimeout(ctx, peerStatusTimeout)
	defer cancel()
	if len(members) == 0 {
		members = []*taskraftv1.Member{{Name: h.cfg.Name}}
	}
	out := make([]findings.Master, len(members))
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

// fetchStatus asks one master. One that answers pings but not this question, which may be a matter of a
// firewall, is not taken for dead.
func (h *Handler) fetchStatus(ctx context.Context, m *taskraftv1.Member) findings.Master {
	out := findings.Master{Name: m.GetName(), Address: m.GetGrpc()}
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
		out.Error, m.Reachable = connRefusedText, false // its last ping may be fresh
	case m.GetReachable():
		out.Status = &taskraftv1.GetStatusResponse{Name: m.GetName(), ClusterId: h.cfg.Node.ClusterID(), AppliedIndex: m.GetAppliedIndex(), Version: m.GetVersion()}
	case errors.Is(err, context.DeadlineExceeded):
		out.Error = "no response"
	default:
		out.Error = err.Error()
	}
	return out
}

// membersFromLeader returns the members as the leader sees them. It takes a moment to miss one whose
// connections are refused already.
func (h *Handler) membersFromLeader(ctx context.Context, lead leader.Leader, local []*taskraftv1.Member, masters []findings.Master) []*taskraftv1.Member {
	if lead.Self || lead.HTTP == "" {
		return local
	}
	resp := new(taskraftv1.ListMembersResponse)
	if h.cfg.Ask(ctx, lead.HTTP, "/v1/cluster/members", resp) != nil {
		return local
	}
	for _, m := range resp.GetMembers() {
		if slices.ContainsFunc(masters, func(x findings.Master) bool { return x.Name == m.GetName() && x.Error == connRefusedText }) {
			m.Reachable = false
		}
	}
	return resp.GetMembers()
}

// allWorkers asks the leader, which alone knows who is away.
func (h *Handler) allWorkers(ctx context.Context, lead leader.Leader) []*taskraftv1.Worker {
	var all []*taskraftv1.Worker
	for token := ""; ; {
		resp, err := new(taskraftv1.ListWorkersResponse), error(nil)
		if lead.Self {
			resp, err = h.workers.ListWorkers(ctx, &taskraftv1.ListWorkersRequest{PageSize: 1000, PageToken: token, Consistency: stale})
		} else {
			err = h.cfg.Ask(ctx, lead.HTTP, "/v1/workers?consistency=STALE&page_size=1000&page_token="+token, resp)
		}
		if err != nil {
			return all
		}
		all = append(all, resp.GetWorkers()...)
		if token = resp.GetNextPageToken(); token == "" {
			return all
		}
	}
}
