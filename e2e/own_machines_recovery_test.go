package e2e

import (
	"fmt"
	"strings"
	"testing"
)

const (
	backgroundSuffix     = " &> /var/log/taskraft-start.log < /dev/null & echo $! > /run/start.pid;"
	stopSupervisorScript = "kill $(< /run/start.pid); while kill -0 $(< /run/start.pid); do sleep 0.1; done;"
)

// awaitStartLogScript returns shell commands that wait for text to appear in the log of `taskraft
// cluster start`. They fail if that process exits.
func awaitStartLogScript(text string) string {
	return "set +x; until grep -q -- '" + text + "' /var/log/taskraft-start.log; do kill -0 $(< /run/start.pid); sleep 0.1; done; set -x;"
}

// TestClusterStartSupervises checks that taskraft cluster start restarts killed processes with the
// same flags, and follows a change of the machine's address.
func TestClusterStartSupervises(t *testing.T) {
	t.Parallel()
	const task = "taskraft submit --queue mail --wait -- true;"
	m := newMachineNetwork(t).bootWithBinary(t, "laptop", "10.0.0.1")
	m.startCluster(t, "taskraft cluster start --queue mail --audit-log audit.log")
	m.run(t, task+"kill -9 $(ps -o pid= --ppid $(< /run/start.pid));"+awaitStartLogScript("worker restarted")+task)
	m.run(t, "taskraft submit --queue mail -- sh -c 'echo run >> /run/ran; until test -e /run/moved; do sleep 0.1; done' > id; until test -e /run/ran; do sleep 0.1; done")
	m.run(t, "ip addr flush dev eth0; ip addr add 10.0.0.9/24 dev eth0; touch /run/moved;"+awaitStartLogScript("--masters 10.0.0.9:7400"))
	m.run(t, "taskraft task wait $(< id); test \"$(< /run/ran)\" = run;"+task+stopSupervisorScript)

	m.run(t, "rm audit.log")
	m.startCluster(t, "cd /tmp; taskraft cluster start --queue= --host 10.0.0.9")
	m.run(t, "test -e audit.log; taskraft submit --wait -- true;"+stopSupervisorScript)

	m.run(t, "ip addr flush dev eth0; taskraft cluster start"+backgroundSuffix+awaitStartLogScript("restarting it"))
	m.run(t, "ip addr add 10.0.0.9/24 dev eth0;"+awaitStartLogScript("is up"))
	if out := m.run(t, "! taskraft cluster start --raft-timing fast"); !strings.Contains(out, "--raft-timing") {
		t.Errorf("want the wrong flag named:\n%s", out)
	}
}

// TestClusterStartAfterAnOutage restarts all machines at different times and with new addresses. It
// then reinstalls one of them.
func TestClusterStartAfterAnOutage(t *testing.T) {
	t.Parallel()
	r := newMachineNetwork(t)
	var machines []*machine
	for i := 1; i <= 3; i++ {
		machines = append(machines, r.bootWithBinary(t, fmt.Sprint("n", i), fmt.Sprint("10.0.0.", i)))
	}
	first := machines[0]
	first.startCluster(t, "taskraft cluster start")
	first.run(t, "cp -p .local/share/taskraft/cluster.key /run/wire/; taskraft submit --queue later -- true > id")
	const join = "taskraft cluster start --cluster-key-file /run/wire/cluster.key --join "
	for _, m := range machines[1:] {
		m.startCluster(t, join+"10.0.0.1")
	}
	for i, m := range machines {
		m.run(t, stopSupervisorScript+fmt.Sprintf("ip addr flush dev eth0; ip addr add 10.0.0.1%d/24 dev eth0", i+1))
	}

	first.run(t, "taskraft cluster start --peers n1=10.0.0.11:7401,n2=10.0.0.12:7401,n3=10.0.0.13:7401"+backgroundSuffix+awaitStartLogScript("waiting for a majority"))
	for _, m := range machines[1:] {
		m.startCluster(t, "taskraft cluster start")
	}
	first.run(t, awaitStartLogScript("is up")+"until taskraft cluster health; do sleep 1; done;"+stopSupervisorScript+"rm -r .local/share/taskraft/data")
	if out := first.run(t, "! taskraft cluster start"); !strings.Contains(out, "--rejoin --join 10.0.0.1") {
		t.Errorf("want the advice to rejoin instead of a new cluster:\n%s", out)
	}
	first.run(t, "rm -r .local/share/taskraft")

	if out := first.run(t, "! "+join+"10.0.0.12"); !strings.Contains(out, "--rejoin") {
		t.Errorf("want the advice to rejoin:\n%s", out)
	}
	first.startCluster(t, join+"10.0.0.12 --rejoin")
	first.run(t, "taskraft task get $(< id); taskraft token get n1-workers-2; taskraft submit --wait -- true")
}
