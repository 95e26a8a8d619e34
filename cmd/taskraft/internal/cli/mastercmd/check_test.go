package mastercmd

import (
	"net"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings/settingstest"
)

func TestEvenNumberOfMastersOnlyWarns(t *testing.T) {
	var errOut strings.Builder
	a := &app.App{Err: &errOut}
	m := new(masterConfig)
	m.rows()
	m.name = "n1"
	m.raftAddr = "127.0.0.1:7401"
	m.grpcAddr = "127.0.0.1:7400"
	m.peers = []string{"n1=127.0.0.1:7401", "n2=127.0.0.1:7411", "n3=127.0.0.1:7421", "n4=127.0.0.1:7431"}
	if bad := checkMaster(a, m, net.DefaultResolver); len(bad) > 0 {
		t.Errorf("four masters are refused: %v", bad)
	}
	if !strings.Contains(errOut.String(), "use an odd number") {
		t.Errorf("no warning about four masters: %q", errOut.String())
	}
	m.peers, m.allowTwoNodes = m.peers[:2], true
	if bad := checkMaster(a, m, net.DefaultResolver); len(bad) > 0 {
		t.Errorf("two masters are refused with --allow-two-nodes: %v", bad)
	}
}

func TestEnvironmentValuesAreParsedLeniently(t *testing.T) {
	c, m := new(app.Config), new(masterConfig)
	if bad := settingstest.Resolve(c.MastersRows(), map[string]string{"TASKRAFT_MASTERS": "127.0.0.1:7400,"}); bad != "" || len(c.Masters) != 1 {
		t.Errorf("got masters %q, %s", c.Masters, bad)
	}
	if bad := settingstest.Resolve(m.tuningRows(), map[string]string{"TASKRAFT_OBSERVED_DEATH": "False"}); bad != "" || m.fastFailover {
		t.Errorf("got observed death %v, %s", m.fastFailover, bad)
	}
}
