package cli

import (
	"bytes"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A dead master has its name from the others, whether its gRPC address is known or not.
func TestDeadMastersAreNamed(t *testing.T) {
	up := func(name, address string) *masterView {
		return &masterView{Name: name, Address: address, Reachable: true, status: &taskraftv1.GetStatusResponse{Name: name, Role: "follower"}}
	}
	down := func(address string) *masterView {
		return &masterView{Address: address, Error: "connection refused"}
	}
	members := []*taskraftv1.Member{
		{Name: "n1", Grpc: "h1:7400", Raft: "h1:7401"}, {Name: "n2", Grpc: "h2:7400", Raft: "h2:7401"}, {Name: "n3", Raft: "h3:7401"},
	}
	for name, tt := range map[string]struct {
		masters []*masterView
		want    string
	}{
		"its address is known": {
			[]*masterView{up("n1", "h1:7400"), down("h2:7400"), up("n3", "h3:7400")},
			"NAME  ROLE         LAG  ADDRESS  ALARMS\nn1    follower       0  h1:7400\nn2    unreachable       h2:7400  connection refused\nn3    follower       0  h3:7400\n",
		},
		"nobody gave its address": {
			[]*masterView{up("n1", "h1:7400"), up("n2", "h2:7400")},
			"NAME  ROLE         LAG  ADDRESS  ALARMS\nn1    follower       0  h1:7400\nn2    follower       0  h2:7400\nn3    unreachable       h3:7401  does not answer the others\n",
		},
		"it is no member": {
			[]*masterView{down("h9:7400"), up("n1", "h1:7400"), up("n2", "h2:7400"), up("n3", "h3:7400")},
			"NAME  ROLE         LAG  ADDRESS  ALARMS\nn1    follower       0  h1:7400\nn2    follower       0  h2:7400\nn3    follower       0  h3:7400\n?     unreachable       h9:7400  connection refused\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := &clusterView{Masters: tt.masters}
			v.nameFrom(members)
			var out bytes.Buffer
			a := &app{IO: IO{Out: show.NewScreen(&out, func() int { return 59 }), Env: []string{"NO_COLOR=1"}}}
			a.config.output = string(show.Tabular)
			if err := a.printCluster(v); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, out.String()); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// Why a master does not answer is said without the layers that the error came through.
func TestUnreachableInPlainWords(t *testing.T) {
	c, err := client.New(client.Config{Masters: []string{"127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if m := askMaster(t.Context(), c, "127.0.0.1:1"); m.Error != "connection refused" {
		t.Errorf("got %q", m.Error)
	}
	if got := brief(errors.New("no colon in this"), askTimeout); got != "no colon in this" {
		t.Errorf("got %q", got)
	}
}
