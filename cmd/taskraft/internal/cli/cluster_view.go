package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// masterView is one master's own status, or why it does not answer.
type masterView struct {
	Name      string          `json:"name"` // also of a silent one, if another master knows it
	Address   string          `json:"address"`
	Reachable bool            `json:"reachable"`
	Error     string          `json:"error,omitempty"`
	Lag       uint64          `json:"lag"` // entries behind the leader
	Status    json.RawMessage `json:"status,omitempty"`

	status *taskraftv1.GetStatusResponse

	// Set by examine; see findings.Master.
	sees    []*taskraftv1.Member
	stalled bool
}

// clusterView is `cluster status -o json`.
type clusterView struct {
	Leader  string        `json:"leader"` // name; empty without a serving leader
	Masters []*masterView `json:"masters"`
}

// clusterView asks the given masters, then those that they list.
func (a *app) clusterView(ctx context.Context, c *client.Client) *clusterView {
	v := new(clusterView)
	var asked []string
	for todo := slices.Clone(a.config.masters); len(todo) > 0; {
		found := make([]*masterView, len(todo))
		var wg sync.WaitGroup
		for i, addr := range todo {
			wg.Go(func() { found[i] = askMaster(ctx, c, addr) })
		}
		wg.Wait()
		asked = append(asked, todo...)
		todo = nil
		for _, m := range found {
			if m.sameAs(v.Masters) {
				continue
			}
			v.Masters = append(v.Masters, m)
			for _, addr := range m.status.GetLeader().GetMasters() {
				if !slices.Contains(asked, addr) && !slices.Contains(todo, addr) {
					todo = append(todo, addr)
				}
			}
		}
	}
	v.finish()
	if slices.ContainsFunc(v.Masters, func(m *masterView) bool { return !m.Reachable }) {
		v.nameSilent(ctx, c)
	}
	if strings.Join(a.config.masters, ",") == defaultMasters {
		v.onlyNamed()
	}
	return v
}

// nameSilent names the masters that do not answer, as the others know them.
func (v *clusterView) nameSilent(ctx context.Context, c *client.Client) {
	if !slices.ContainsFunc(v.Masters, func(m *masterView) bool { return m.Reachable }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		return // the addresses say it, too
	}
	v.nameFrom(members)
}

// nameFrom takes names from the list of members, and adds those whose addresses nobody gave.
func (v *clusterView) nameFrom(members []*taskraftv1.Member) {
	for _, member := range members {
		i := slices.IndexFunc(v.Masters, func(m *masterView) bool {
			return m.Name == member.GetName() || !m.Reachable && m.Address == member.GetGrpc()
		})
		if i < 0 {
			v.Masters = append(v.Masters, &masterView{Name: member.GetName(), Address: cmp.Or(member.GetGrpc(), member.GetRaft()), Error: "does not answer the others"})
			continue
		}
		v.Masters[i].Name = member.GetName()
	}
	v.sort()
}

// onlyNamed leaves out addresses that were not given and that no master lists: a cluster
// of one has none of the other default addresses.
func (v *clusterView) onlyNamed() {
	var named []string
	for _, m := range v.Masters {
		named = append(named, m.status.GetLeader().GetMasters()...)
	}
	if len(named) == 0 {
		return
	}
	v.Masters = slices.DeleteFunc(v.Masters, func(m *masterView) bool {
		return !m.Reachable && m.Name == "" && !slices.Contains(named, m.Address)
	})
}

func askMaster(ctx context.Context, c *client.Client, addr string) *masterView {
	m := &masterView{Address: addr}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s, err := c.Status(ctx, addr)
	if err != nil {
		m.Error = brief(err, askTimeout)
		return m
	}
	m.Name, m.Reachable, m.status = s.GetName(), true, s
	return m
}

// brief is why a master did not answer, without the layers that it came through.
func brief(err error, timeout time.Duration) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer within " + timeout.String()
	}
	if _, why, ok := strings.Cut(err.Error(), "authentication handshake failed: "); ok {
		return strings.TrimSuffix(why, "\"")
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Message
	}
	return err.Error()
}

// sameAs reports whether the same master was already asked by another address.
func (m *masterView) sameAs(others []*masterView) bool {
	return m.Reachable && slices.ContainsFunc(others, func(o *masterView) bool {
		return o.Reachable && o.status.GetName() == m.status.GetName() && o.status.GetClusterId() == m.status.GetClusterId()
	})
}

// finish finds the leader of the highest term and how far the others are behind it.
func (v *clusterView) finish() {
	var leader *taskraftv1.GetStatusResponse
	for _, m := range v.Masters {
		if m.status.GetServing() && m.status.GetTerm() >= leader.GetTerm() {
			leader = m.status
		}
	}
	v.Leader = leader.GetName()
	for _, m := range v.Masters {
		if m.status == nil {
			continue
		}
		if l, own := leader.GetAppliedIndex(), m.status.GetAppliedIndex(); l > own {
			m.Lag = l - own
		}
		m.Status, _ = show.Marshal(m.status) // messages of this program always marshal
	}
	v.sort()
}

func (v *clusterView) sort() {
	slices.SortStableFunc(v.Masters, func(a, b *masterView) int { return compareNames(a.Name, b.Name) })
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

func (a *app) printCluster(v *clusterView) error {
	p := a.printer()
	if !p.People() && p.Format != show.Name {
		return p.Object(v, v.Leader, nil)
	}
	list := show.NewList(p, "masters", func(m *masterView) string { return m.Name }, masterColumns(time.Now()))
	for _, m := range v.Masters {
		if p.Format == show.Name && m.status == nil {
			continue
		}
		if err := list.Add(m); err != nil {
			return err
		}
	}
	return list.Close()
}

func masterColumns(now time.Time) []show.Column[*masterView] {
	type M = *masterView
	// column is empty for a master that does not answer.
	column := func(head string, drop int, cell func(*taskraftv1.GetStatusResponse) string) show.Column[M] {
		return show.Column[M]{Head: head, Right: true, Drop: drop, Cell: func(m M) string {
			if m.status == nil {
				return ""
			}
			return cell(m.status)
		}}
	}
	number := func(head string, drop int, get func(*taskraftv1.GetStatusResponse) uint64) show.Column[M] {
		return column(head, drop, func(s *taskraftv1.GetStatusResponse) string { return strconv.FormatUint(get(s), 10) })
	}
	type S = *taskraftv1.GetStatusResponse
	return []show.Column[M]{
		{Head: "NAME", Cell: nameOf},
		{Head: "ROLE", Cell: roleOf, Tint: roleTint},
		number("TERM", 3, S.GetTerm),
		number("APPLIED", 2, S.GetAppliedIndex),
		{Head: "LAG", Right: true, Cell: lagOf},
		column("FSYNC P50", 5, func(s S) string { return show.Duration(s.GetFsyncP50().AsDuration()) }),
		column("P99", 4, func(s S) string { return show.Duration(s.GetFsyncP99().AsDuration()) }),
		number("TASKS", 7, S.GetTasks),
		number("WORKERS", 6, S.GetSessions),
		column("UP", 8, func(s S) string { return since(now, s.GetStartTime()) }),
		{Head: "VERSION", Drop: 9, Cell: func(m M) string { return m.status.GetVersion() }},
		{Head: "ADDRESS", Full: true, Drop: 1, Cell: func(m M) string { return m.Address }},
		{Head: "ALARMS", Room: 24, Cell: alarmsOf, Tint: func(M) int { return show.Red }},
	}
}

func nameOf(m *masterView) string {
	return cmp.Or(m.Name, "?")
}

func roleOf(m *masterView) string {
	switch {
	case m.status == nil:
		return "unreachable"
	case m.status.GetRole() == "leader" && !m.status.GetServing():
		return "leader (starting)"
	}
	return m.status.GetRole()
}

func roleTint(m *masterView) int {
	switch {
	case m.status == nil:
		return show.Red
	case m.status.GetServing():
		return show.Green
	}
	return 0
}

func lagOf(m *masterView) string {
	if m.status == nil {
		return ""
	}
	return strconv.FormatUint(m.Lag, 10)
}

func alarmsOf(m *masterView) string {
	if m.status == nil {
		return m.Error
	}
	return strings.Join(m.status.GetAlarms(), " ")
}
