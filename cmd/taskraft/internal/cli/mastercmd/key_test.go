package mastercmd

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// With a cluster key, a master listens by default on the host of its own entry in --peers.
func TestListenAddressesFollowPeersWithClusterKey(t *testing.T) {
	for _, c := range []struct{ own, grpc, raft, http string }{
		{"10.0.0.1:7401", "10.0.0.1:7400", "10.0.0.1:7401", "10.0.0.1:7402"},
		{"127.0.0.1:7411", "127.0.0.1:7400", "127.0.0.1:7411", "127.0.0.1:7402"},
		{"taskraft-0.taskraft:8401", ":7400", ":8401", ":7402"},
		{"[fd00::1]:7401", "[fd00::1]:7400", "[fd00::1]:7401", "[fd00::1]:7402"},
	} {
		a := &app.App{Err: new(strings.Builder)}
		a.Config.KeyFile = "key"
		m := new(masterConfig)
		rows := m.rows()
		flags := pflag.NewFlagSet("master", pflag.ContinueOnError)
		args := []string{"--name=n1", "--data-dir=d", "--peers=n1=" + c.own}
		rows.Bind(flags)
		if err := flags.Parse(args); err != nil {
			t.Fatal(err)
		}
		if problems := rows.Resolve(settings.Input{Flags: flags, Args: args}); len(problems) > 0 {
			t.Fatal(problems)
		}
		if problems := checkMaster(a, m, emptyResolver{}); len(problems) > 0 {
			t.Errorf("%s: %v", c.own, problems)
		}
		if m.grpcAddr != c.grpc || m.raftAddr != c.raft || m.httpAddr != c.http {
			t.Errorf("%s: listens on %s, %s and %s; want %s, %s and %s", c.own, m.grpcAddr, m.raftAddr, m.httpAddr, c.grpc, c.raft, c.http)
		}
	}
}
