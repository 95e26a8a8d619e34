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

// Master is one master's own status, or why it does not answer.
type Master struct {
	Name      string          `json:"name"` // also of a silent one, if another master knows it
	Address   string          `json:"address"`
	Reachable bool            `json:"reachable"`
	Error     string          `json:"error,omitempty"`
	Lag       uint64          `json:"lag"` // entries behind the leader
	Status    json.RawMessage `json:"status,omitempty"`

	Answer *taskraftv1.GetStatusResponse `json:"-"`

	// Set by Examine; see findings.Master.
	Sees    []*taskraftv1.Member `json:"-"`
	Stalled bool                 `json:"-"`
}

// Cluster is `cluster status -o json`.
type Cluster struct {
	Leader  string    `json:"leader"` // name; empty without a serving leader
	Masters []*Master `json:"masters"`
}

// Collect asks the given masters, then those that they list.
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

// nameUnreachable names the masters that do not answer, as the others know them.
func (v *Cluster) nameUnreachable(ctx context.Context, c *client.Client) {
	if !slices.ContainsFunc(v.Masters, func(m *Master) bool { return m.Reachable }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		return // the addresses say it, too
	}
	v.MergeMembers(members)
}

// MergeMembers takes names from the list of members, and adds those whose addresses nobody gave.
func (v *Cluster) MergeMembers(members []*taskraftv1.Member) {
	for _, member := range members {
		i := slices.IndexFunc(v.Masters, func(m *Master) bool {
			return m.Name == member.GetName() || !m.Reachable && m.Address == member.GetGrpc()
		})
		if i < 0 {
			v.Masters = append(v.Masters, &Master{Name: member.GetName(), Address: cmp.Or(member.GetGrpc(), member.GetRaft()), Error: "does not answer the others"})
			continue
		}
		v.Masters[i].Name = member.GetName()
	}
	v.sort()
}

// dropUnusedAddresses leaves out addresses that were not given and that no master lists: a cluster
// of one has none of the other default addresses.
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

// QueryMaster fetches one master's status. A failure is part of the result.
func QueryMaster(ctx context.Context, c *client.Client, addr string) *Master {
	m := &Master{Address: addr}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	s, err := c.Status(ctx, addr)
	if err != nil {
		m.Error = ShortError(err, queryTimeout)
		return m
	}
	m.Name, m.Reachable, m.Answer = s.GetName(), true, s
	return m
}

// ShortError is why a master did not answer, without the layers that it came through.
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

// isDuplicate reports whether the same master was already asked by another address.
func (m *Master) isDuplicate(others []*Master) bool {
	return m.Reachable && slices.ContainsFunc(others, func(o *Master) bool {
		return o.Reachable && o.Answer.GetName() == m.Answer.GetName() && o.Answer.GetClusterId() == m.Answer.GetClusterId()
	})
}

// computeLag finds the leader of the highest term and how far the others are behind it.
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
		m.Status, _ = show.Marshal(m.Answer) // messages of this program always marshal
	}
	v.sort()
}

func (v *Cluster) sort() {
	slices.SortStableFunc(v.Masters, func(a, b *Master) int { return compareNames(a.Name, b.Name) })
}

// compareNames sorts masters last whose names nobody knows.
func compareNames(a, b string) int {
	switch {
	case a == b:
		return 0
	case b == "" || a != "" && a < b:
		return -1
	}
	return 1
}

// queryTimeout bounds how long one master may take to answer.
const queryTimeout = 2 * time.Second

// FeatureLevel asks the leader for the cluster's feature level.
func FeatureLevel(ctx context.Context, c *client.Client) (uint32, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return 0, err
	}
	status, err := c.Status(ctx, leader.Addr)
	return status.GetFeatureLevel(), err
}

// CheckTrust returns why the masters and this program do not trust each other, nil if that is
// not what keeps a command from finding a leader.
func CheckTrust(ctx context.Context, c *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if _, err := c.Leader(ctx); err != nil && exit.Classify(err).Code == exit.NotTrusted {
		return err
	}
	return nil
}
