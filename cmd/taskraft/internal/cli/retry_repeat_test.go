package cli

import (
	"log/slog"
	"testing"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/servertest"
)

func TestRetryWithoutMatchesFinishesInterruptedRetry(t *testing.T) {
	for _, repeat := range []string{"dead retry --all", "task retry --queue extract"} {
		t.Run(repeat, func(t *testing.T) {
			raft, err := localcluster.FreeAddress()
			if err != nil {
				t.Fatal(err)
			}
			cfg := server.Config{Node: cluster.DefaultConfig(), API: rpc.DefaultConfig()}
			cfg.Node.Name, cfg.Node.DataDir, cfg.Node.Bind = "n1", t.TempDir()+"/n1", raft
			cfg.Node.Peers = []cluster.Peer{{Name: "n1", Raft: raft}}
			cfg.Node.Logger = slog.New(slog.DiscardHandler)
			cfg.API.Logger = cfg.Node.Logger
			s := servertest.Start(t, cfg, server.Addrs{GRPC: servertest.AnyPort})
			s.AwaitLeadership(t)

			c := scriptedCluster{t, s.Addrs.GRPC}
			c.run("queue set load --retain-dead-count 0")
			c.do("submit --queue extract --kind extract", "1", "")
			c.do("submit --queue load --kind load --after 1", "2", "")
			c.do("task kill 1", "", "")
			c.awaitOutput("task list --archived -o name", "2\n")
			interrupted := &fsmpb.Command{Kind: &fsmpb.Command_RetryDead{RetryDead: &fsmpb.RetryDead{Dependents: true}}}
			if _, _, err := s.Node.Propose(t.Context(), interrupted); err != nil {
				t.Fatal(err)
			}
			c.do(repeat, "", "")
			c.do("task list --state scheduled -o name", "2\n", "")
		})
	}
}
