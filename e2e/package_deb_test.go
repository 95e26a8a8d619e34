package e2e

import (
	"strings"
	"testing"
)

// configureMasterScript follows the instructions in the installed master.yaml, for a cluster of one
// master on loopback.
const configureMasterScript = `cd /tmp
	taskraft key new cluster.key
	install -g taskraft -m 640 cluster.key /etc/taskraft/cluster.key
	sed -i 's|^  # peers: .*|  peers: [n1=127.0.0.1:21001]\n  grpc_addr: 127.0.0.1:21000\n  http_addr: 127.0.0.1:21002|' /etc/taskraft/master.yaml
	sed -i 's|^# masters: .*|masters: [127.0.0.1:21000]|' /etc/taskraft/*.yaml
	sed -i 's|^  # allow_commands: .*|  allow_commands: [id, cat]|' /etc/taskraft/worker.yaml`

// TestPackageDeb installs the deb, runs a task with the commands of its units, and upgrades the
// package while the master is running. It then removes and purges the package.
func TestPackageDeb(t *testing.T) {
	root := newPackageMachine(t)
	root.installFakeSystemd(t)
	root.run(t, "dpkg --no-triggers --install "+debPath("old", "0.0.1"))
	if calls := root.takeSystemctlCalls(t); calls != "daemon-reload" {
		t.Errorf("the installation calls systemctl %q", calls)
	}
	root.expectOutput(t, `perl -e 'eval join "", <>; print $@, grep { "taskraft-master.service" =~ $_ } keys %{$nrconf{override_rc}}' /etc/needrestart/conf.d/taskraft.conf`,
		"(?^:^taskraft-master)")
	root.run(t, configureMasterScript)

	master := root.startUnit(t, "taskraft-master", "")
	master.expectNotification(t, "READY=1")
	const cli = "TASKRAFT_CONFIG=/etc/taskraft/master.yaml taskraft "
	root.run(t, cli+`token create workers --may work --out /tmp/worker.token
		install -g taskraft-worker -m 640 /tmp/worker.token /etc/taskraft/worker.token`)
	worker := root.startUnit(t, "taskraft-worker", "")
	if out := root.run(t, cli+"submit --wait -- id --user --name"); !strings.Contains(out, "taskraft-worker") {
		t.Errorf("a task prints %q, want the worker's user", out)
	}
	if out := root.run(t, "! "+cli+"submit --wait --max-attempts 1 -- cat /etc/taskraft/worker.token 2>&1"); !strings.Contains(out, "Permission denied") {
		t.Errorf("a task that reads the worker's token printed %s", out)
	}
	root.run(t, "! setpriv --reuid=taskraft-worker --regid=taskraft-worker --clear-groups cat /etc/taskraft/cluster.key")

	// Upgrade with the options that an unattended upgrade uses.
	root.run(t, "dpkg --no-triggers --force-confdef --force-confold --install "+debPath("new", "0.0.2"))
	if calls := root.takeSystemctlCalls(t); calls != "daemon-reload" || !master.Running() || !worker.Running() {
		t.Errorf("the upgrade calls systemctl %q; master runs: %v, worker runs: %v", calls, master.Running(), worker.Running())
	}
	root.expectOutput(t, "taskraft version | cut -d' ' -f2; grep -c grpc_addr /etc/taskraft/master.yaml; tail -n1 /etc/taskraft/master.yaml.dpkg-dist",
		"v0.0.2\n1\n# A line of the next version.")
	if out := root.run(t, cli+"cluster status -o json"); !strings.Contains(out, "v0.0.1") {
		t.Errorf("the running master is not the old one:\n%s", out)
	}

	root.stop(t, worker.Process)
	root.stop(t, master.Process)
	master.expectNotification(t, "STOPPING=1")

	const data = "cd /var/lib/taskraft; stat -c '%U %a' .; find . -type f"
	before := root.run(t, data)
	root.run(t, "dpkg --no-triggers --remove taskraft; test -e /etc/taskraft/master.yaml")
	if calls := root.takeSystemctlCalls(t); calls != "--no-reload disable --now "+packagedUnitNames(t)+"\ndaemon-reload" {
		t.Errorf("the removal calls systemctl %q", calls)
	}
	root.run(t, "dpkg --no-triggers --purge taskraft; ! test -e /usr/bin/taskraft")
	root.expectOutput(t, "ls /etc/taskraft; "+data, "cluster.key\nworker.token\n"+before)
	if !strings.Contains(before, "taskraft 700\n./") {
		t.Errorf("the master's data are %q", before)
	}
}
