package survey

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Master holds the status that one master reports about itself, or the reason why it does not
// respond.
type Master struct {
	Name      string          `json:"name"` // also set for an unreachable master, if another master knows it
	Address   string          `json:"address"`
	Reachable bool            `json:"reachable"`
	Error     string          `json:"error,omitempty"`
	Lag       uint64          `json:"lag"` // entries behind the leader
	Status    json.RawMessage `json:"status,omitempty"`

	Answer *taskraftv1.GetStatusResponse `json:"-"`

	// Sees lists the members as this master sees them. Stalled is true if the master lags, and
	// applied no entries while it was observed. [Cluster.Examine] sets both fields.
	Sees    []*taskraftv1.Member `json:"-"`
	Stalled bool                 `json:"-"`
}

// Cluster is the status of all masters. It is the output of `cluster status -o json`.
type Cluster struct {
	Leader  string    `json:"leader"` // the leader's name; empty if no leader is serving
	Masters []*Master `json:"masters"`
}

// Collect queries the status of the configured masters, and then of the masters that their
// responses list.
func Collect(ctx context.Context, a *app.App, c *client.Client) *Cluster {
	v := new(Cluster)
	var queried []string
	for todo := slices.Clone(a.Config.Masters); len(todo) > 0; {
		found := make([]*Master, len(todo))
		var wg sync.WaitGroup
		for i, addr := range todo {
			wg.Go(func() { found[i] = QueryMaster(ctx, c, addr) })
		}
		wg.Wait()
		queried = append(queried, todo...)
		todo = nil
		for _, m := range found {
			if m.isDuplicate(v.Masters) {
				continue
			}
			v.Masters = append(v.Masters, m)
			for _, addr := range m.Answer.GetLeader().GetMasters() {
				if !slices.Contains(queried, addr) && !slices.Contains(todo, addr) {
					todo = append(todo, addr)
				}
			}
		}
	}
	v.computeLag()
	if slices.ContainsFunc(v.Masters, func(m *Master) bool { return !m.Reachable }) {
		v.nameUnreachable(ctx, c)
	}
	if strings.Join(a.Config.Masters, ",") == app.DefaultMasters {
		v.dropUnusedAddresses()
	}
	return v
}

// nameUnreachable fills in the names of unreachable masters from the cluster's member list.
func (v *Cluster) nameUnreachable(ctx context.Context, c *client.Client) {
	if !slices.ContainsFunc(v.Masters, func(m *Master) bool { return m.Reachable }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		// Ignore the error. The unreachable masters are then shown only by their addresses.
		return
	}
	v.MergeMembers(members)
}

// MergeMembers copies the names from a member list, and adds the members that are not in v yet as
// unreachable masters.
func (v *Cluster) MergeMembers(members []*taskraftv1.Member) {
	for _, member := range members {
		i := slices.IndexFunc(v.Masters, func(m *Master) bool {
			return m.Name == member.GetName() || (!m.Reachable && m.Address == member.GetGrpc())
		})
		if i < 0 {
			v.Masters = append(v.Masters, &Master{Name: member.GetName(), Address: cmp.Or(member.GetGrpc(), member.GetRaft()), Error: "does not answer the others"})
			continue
		}
		v.Masters[i].Name = member.GetName()
	}
	v.sort()
}

// dropUnusedAddresses removes the unreachable addresses that no master lists. It is called when the
// user gave no addresses, because a single-node cluster does not use all of the default addresses.
func (v *Cluster) dropUnusedAddresses() {
	var listed []string
	for _, m := range v.Masters {
		listed = append(listed, m.Answer.GetLeader().GetMasters()...)
	}
	if len(listed) == 0 {
		return
	}
	v.Masters = slices.DeleteFunc(v.Masters, func(m *Master) bool {
		return !m.Reachable && m.Name == "" && !slices.Contains(listed, m.Address)
	})
}

// QueryMaster fetches one master's status. A failure is recorded in the Error field of the result.
func QueryMaster(ctx context.Context, c *client.Client, addr string) *Master {
	m := &Master{Address: addr}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	s, err := c.Status(ctx, addr)
	if err != nil {
		m.Error = ShortError(err, queryTimeout)
		return m
	}
	m.Name = s.GetName()
	m.Reachable = true
	m.Answer = s
	return m
}

// ShortError returns the reason why a master did not respond, without the prefixes that the layers
// in between have added to err.
func ShortError(err error, timeout time.Duration) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer within " + timeout.String()
	}
	if _, reason, ok := strings.Cut(err.Error(), "authentication handshake failed: "); ok {
		return strings.TrimSuffix(reason, "\"")
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Message
	}
	return err.Error()
}

// isDuplicate reports whether others contains the same master, reached at another address.
func (m *Master) isDuplicate(others []*Master) bool {
	return m.Reachable && slices.ContainsFunc(others, func(o *Master) bool {
		return o.Reachable && o.Answer.GetName() == m.Answer.GetName() && o.Answer.GetClusterId() == m.Answer.GetClusterId()
	})
}

// computeLag finds the serving leader with the highest term, and computes how far each master is
// behind it. It also encodes each status as JSON, and sorts the masters.
func (v *Cluster) computeLag() {
	var leader *taskraftv1.GetStatusResponse
	for _, m := range v.Masters {
		if m.Answer.GetServing() && m.Answer.GetTerm() >= leader.GetTerm() {
			leader = m.Answer
		}
	}
	v.Leader = leader.GetName()
	for _, m := range v.Masters {
		if m.Answer == nil {
			continue
		}
		if l, own := leader.GetAppliedIndex(), m.Answer.GetAppliedIndex(); l > own {
			m.Lag = l - own
		}
		m.Status, _ = show.Marshal(m.Answer) // the API's own messages always marshal
	}
	v.sort()
}

func (v *Cluster) sort() {
	slices.SortStableFunc(v.Masters, func(a, b *Master) int { return compareNames(a.Name, b.Name) })
}

// compareNames orders names alphabetically, with unknown (empty) names last.
func compareNames(a, b string) int {
	switch {
	case a == b:
		return 0
	case b == "" || (a != "" && a < b):
		return -1
	}
	return 1
}

// queryTimeout bounds how long one master may take to respond.
const queryTimeout = 2 * time.Second

// LeaderStatus asks the leader for its status.
func LeaderStatus(ctx context.Context, c *client.Client) (*taskraftv1.GetStatusResponse, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return c.Status(ctx, leader.Addr)
}

// CheckTrust tries to find the leader, and returns the error if that fails because this client and
// the masters do not trust each other. It returns nil on success and for any other failure.
func CheckTrust(ctx context.Context, c *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if _, err := c.Leader(ctx); err != nil && exit.Classify(err).Code == exit.NotTrusted {
		return err
	}
	return nil
}
