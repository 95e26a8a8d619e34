package rpc_test

import (
	"log/slog"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/servertest"
)

// A master that has seen no leader since it started cannot know that a task does not exist.
func TestMasterWithoutQuorumNeverReportsNotFound(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	cfg := cluster.DefaultConfig()
	for _, name := range []string{"n1", "n2", "n3"} {
		addr, err := localcluster.FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		cfg.Peers = append(cfg.Peers, cluster.Peer{Name: name, Raft: addr})
	}
	cfg.Name = "n1"
	cfg.DataDir = t.TempDir() + "/n1"
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.Bind = cfg.Peers[0].Raft
	rc := rpc.DefaultConfig()
	rc.Logger = cfg.Logger
	s := servertest.Start(t, server.Config{Node: cfg, API: rc}, server.Addrs{GRPC: servertest.AnyPort})
	conn, err := grpc.NewClient(s.Addrs.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	tasks := v1.NewTaskServiceClient(conn)
	_, list := tasks.ListTasks(t.Context(), &v1.ListTasksRequest{Filter: "archived=false"})
	_, events := v1.NewEventServiceClient(conn).ListEvents(t.Context(), &v1.ListEventsRequest{})
	_, get := tasks.GetTask(t.Context(), &v1.GetTaskRequest{Id: 1, Consistency: v1.Consistency_STALE})
	_, queue := v1.NewQueueServiceClient(conn).GetQueue(t.Context(), &v1.GetQueueRequest{Name: "q", Consistency: v1.Consistency_STALE})
	for what, err := range map[string]error{"tasks": list, "events": events, "a task": get, "a queue": queue} {
		if errorReason(err) != reason.NoLeader {
			t.Errorf("%s: got %v, want %s", what, err, reason.NoLeader)
		}
	}
}
