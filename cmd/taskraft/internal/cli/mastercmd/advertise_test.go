package mastercmd

import (
	"context"
	"errors"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

func TestAdvertisedAddr(t *testing.T) {
	pod := masterConfig{name: "n1", peers: []string{"n1=taskraft-0.taskraft:7401", "n2=taskraft-1.taskraft:7401"}}
	joined := masterConfig{name: "n4", advertiseRaft: "n4.example:7401"}
	for _, c := range []struct {
		name                string
		m                   masterConfig
		advertised, listens string
		want                string
	}{
		{"one interface", pod, "", "10.0.0.1:7400", "10.0.0.1:7400"},
		{"as the operator says", pod, "tasks.example:80", "0.0.0.0:7400", "tasks.example:80"},
		{"every interface", pod, "", "0.0.0.0:7400", "taskraft-0.taskraft:7400"},
		{"no host", pod, "", ":7400", "taskraft-0.taskraft:7400"},
		{"every interface of IPv6", pod, "", "[::]:7402", "taskraft-0.taskraft:7402"},
		{"a master that joins", joined, "", ":7400", "n4.example:7400"},
		{"nothing to go by", masterConfig{name: "n1"}, "", ":7400", ":7400"},
	} {
		if got := c.m.advertisedAddr(c.advertised, c.listens); got != c.want {
			t.Errorf("%s: reached at %s, want %s", c.name, got, c.want)
		}
	}
}

// emptyResolver is a DNS resolver that knows no names yet.
type emptyResolver struct{}

func (emptyResolver) LookupHost(context.Context, string) ([]string, error) {
	return nil, errors.New("no such host")
}

// A master starts before DNS knows its own name or those of its peers, as the first pod does. Any
// other advertised name must resolve.
func TestOwnPeerNameNeedNotResolveYet(t *testing.T) {
	for _, c := range []struct {
		advertised string
		problems   int
	}{
		{"", 0},
		{"taskraft-0.taskraft:7400", 0},
		{"tasks.example:7400", 1},
	} {
		m := masterConfig{
			name: "n1", peers: []string{"n1=taskraft-0.taskraft:7401", "n2=taskraft-1.taskraft:7401", "n3=taskraft-2.taskraft:7401"},
			grpcAddr: ":7400", raftAddr: ":7401", httpAddr: ":7402", advertiseGRPC: c.advertised, insecure: true,
		}
		m.rows()
		m.grpcAddr = ":7400"
		m.raftAddr = ":7401"
		m.httpAddr = ":7402"
		m.advertiseGRPC = c.advertised
		var got []string
		m.checkAdvertised(func(_ *settings.Row, problem, value, _, _ string) { got = append(got, problem+" "+value) })
		for _, p := range m.checkResolvable(emptyResolver{}) {
			got = append(got, p.String())
		}
		if len(got) != c.problems {
			t.Errorf("advertised %q: problems %q, want %d", c.advertised, got, c.problems)
		}
	}
}
