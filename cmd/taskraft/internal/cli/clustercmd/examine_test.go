package clustercmd

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// partlyConnectedMaster is a fake master that reaches all members but one.
type partlyConnectedMaster struct {
	taskraftv1.UnimplementedClusterServiceServer
	unreachable string
}

func (p partlyConnectedMaster) ListMembers(context.Context, *taskraftv1.ListMembersRequest) (*taskraftv1.ListMembersResponse, error) {
	out := new(taskraftv1.ListMembersResponse)
	for _, name := range []string{"n1", "n2", "n3"} {
		out.Members = append(out.Members, &taskraftv1.Member{Name: name, Voter: true, Reachable: name != p.unreachable})
	}
	return out, nil
}

// The health check must query every master, because only one of them knows about a link that is
// broken in one direction.
func TestHealthQueriesEveryMaster(t *testing.T) {
	for from, want := range map[string]string{"n1": "quorum n3", "n2": "network n2"} {
		v := &survey.Cluster{Leader: "n1"}
		for _, name := range []string{"n1", "n2", "n3"} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server, master := grpc.NewServer(), partlyConnectedMaster{}
			if name == from {
				master.unreachable = "n3"
			}
			taskraftv1.RegisterClusterServiceServer(server, master)
			go server.Serve(l)
			t.Cleanup(server.Stop)
			v.Masters = append(v.Masters, &survey.Master{
				Name: name, Address: l.Addr().String(), Answer: &taskraftv1.GetStatusResponse{Name: name, Serving: name == v.Leader},
			})
		}
		c, err := client.New(client.Config{Masters: []string{v.Masters[2].Address}})
		if err != nil {
			t.Fatal(err)
		}
		found := checkHealth(v, v.Examine(t.Context(), c), nil, new(app.DeniedReads)).Findings
		c.Close()
		if len(found) != 1 || found[0].Check+" "+found[0].Who != want {
			t.Errorf("%s misses n3: got %+v, want %s", from, found, want)
		}
	}
}
