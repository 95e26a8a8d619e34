package clustercmd

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// An unreachable master's name comes from the other masters' member lists, whether or not its gRPC
// address is known.
func TestDeadMastersAreNamed(t *testing.T) {
	up := func(name, address string) *survey.Master {
		return &survey.Master{Name: name, Address: address, Reachable: true, Answer: &taskraftv1.GetStatusResponse{Name: name, Role: "follower"}}
	}
	down := func(address string) *survey.Master {
		return &survey.Master{Address: address, Error: "connection refused"}
	}
	members := []*taskraftv1.Member{
		{Name: "n1", Grpc: "h1:7400", Raft: "h1:7401"}, {Name: "n2", Grpc: "h2:7400", Raft: "h2:7401"}, {Name: "n3", Raft: "h3:7401"},
	}
	for name, tt := range map[string]struct {
		masters []*survey.Master
		want    string
	}{
		"its address is known": {
			[]*survey.Master{up("n1", "h1:7400"), down("h2:7400"), up("n3", "h3:7400")},
			"NAME  ROLE         LAG  ADDRESS  ALARMS\nn1    follower       0  h1:7400\nn2    unreachable       h2:7400  connection refused\nn3    follower       0  h3:7400\n",
		},
		"nobody gave its address": {
			[]*survey.Master{up("n1", "h1:7400"), up("n2", "h2:7400")},
			"NAME  ROLE         LAG  ADDRESS  ALARMS\nn1    follower       0  h1:7400\nn2    follower       0  h2:7400\nn3    unreachable       h3:7401  does not answer the others\n",
		},
		"it is no member": {
			[]*survey.Master{down("h9:7400"), up("n1", "h1:7400"), up("n2", "h2:7400"), up("n3", "h3:7400")},
			"NAME  ROLE         LAG  ADDRESS  ALARMS\nn1    follower       0  h1:7400\nn2    follower       0  h2:7400\nn3    follower       0  h3:7400\n?     unreachable       h9:7400  connection refused\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := &survey.Cluster{Masters: tt.masters}
			v.MergeMembers(members)
			var out bytes.Buffer
			a := &app.App{Out: show.NewScreen(&out, func() int { return 59 }), Env: []string{"NO_COLOR=1"}}
			a.Config.Output = string(show.Tabular)
			if err := printCluster(a, v); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, out.String()); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}
