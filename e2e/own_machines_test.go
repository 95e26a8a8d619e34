package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

var workerCommandPattern = regexp.MustCompile(`TASKRAFT_TOKEN=(tktok1_\S+) .*`)

// startCluster runs command, which is a `taskraft cluster start`, in the background. It waits until
// the command has printed the instructions for workers, and returns its output so far.
func (m *machine) startCluster(t *testing.T, command string) string {
	t.Helper()
	return m.run(t, `: > /var/log/taskraft-start.log
`+strings.TrimSpace(command)+` &>> /var/log/taskraft-start.log < /dev/null &
echo $! > /run/start.pid
set +x; until grep -q TASKRAFT_TOKEN= /var/log/taskraft-start.log; do kill -0 $!; sleep 0.1; done
cat /var/log/taskraft-start.log`)
}

const stopClusterScript = "kill $(< /run/start.pid); while kill -0 $(< /run/start.pid); do sleep 0.1; done; ! grep '^taskraft: .*exited' /var/log/taskraft-start.log"

func (n *machineNetwork) bootWithBinary(t *testing.T, name, addr string) *machine {
	t.Helper()
	m := n.boot(t, name, addr)
	m.run(t, "ln -s /run/wire/taskraft /usr/bin/taskraft")
	return m
}

// TestOwnMachinesPage follows docs/start/own-machines.md on five machines. It then powers off the
// first machine, and checks that all workers still run tasks.
func TestOwnMachinesPage(t *testing.T) {
	t.Parallel()
	r := newMachineNetwork(t)
	for i, name := range []string{"laptop", "w1", "w2", "w3", "w4"} {
		r.bootWithBinary(t, name, fmt.Sprint("10.0.0.", i+1))
	}
	var printed []string
	for _, block := range machineBlockPattern.FindAllStringSubmatch(readRepoFile(t, "docs/start/own-machines.md"), -1) {
		for name := range strings.FieldsSeq(block[2]) {
			switch m, text := r.machines[name], strings.TrimSpace(block[4]); {
			case strings.HasPrefix(text, "taskraft cluster start"):
				printed = workerCommandPattern.FindStringSubmatch(m.startCluster(t, text))
			case workerCommandPattern.MatchString(text):
				text = strings.Replace(text, "tktok1_…", printed[1], 1)
				if text != printed[0] {
					t.Fatalf("the page has %q, and the command printed %q", text, printed[0])
				}
				m.run(t, text+" &> /var/log/taskraft-worker.log < /dev/null &")
				r.machines["laptop"].run(t, "until [[ $(taskraft worker list) == *"+name+"-* ]]; do sleep 0.1; done")
			default:
				t.Log(m.run(t, healthCommandPattern.ReplaceAllString(text, "until $0; do sleep 1; done")))
			}
		}
	}
	if strings.Count(printed[0], ":7400") != 3 {
		t.Errorf("the third master printed %q, want all addresses", printed[0])
	}
	r.machines["w4"].run(t, "! taskraft task list --masters 10.0.0.1:7400 --call-timeout 1s")
	r.machines["w4"].run(t, "! TASKRAFT_TOKEN="+printed[1]+" taskraft submit --masters 10.0.0.1:7400 -- true")

	for _, name := range []string{"w1", "w2", "w3", "w4"} {
		r.machines[name].run(t, "until [[ $(ss -Htn state established dst 10.0.0.3:7400) ]]; do sleep 0.1; done")
	}
	r.machines["laptop"].run(t, "until [[ $(taskraft context -o json) == *10.0.0.3:7400* ]]; do sleep 0.1; done")
	r.machines["laptop"].powerOff()
	// Each task waits for the others, and only all four workers together have 32 slots.
	out := r.machines["w1"].run(t, `mkdir /run/wire/met
taskraft run --range 1-32 --shell -- 'touch /run/wire/met/{}; until [ $(ls /run/wire/met | wc -l) = 32 ]; do sleep 1; done; echo on $(hostname)'`)
	for _, name := range []string{"w1", "w2", "w3", "w4"} {
		if !strings.Contains(out, "on "+name) {
			t.Errorf("without the first master, %s ran nothing:\n%s", name, out)
		}
	}
}

// TestClusterStartAgain restarts a cluster after its machine's address and host name have changed.
// It also checks that a removed token stays removed.
func TestClusterStartAgain(t *testing.T) {
	t.Parallel()
	m := newMachineNetwork(t).bootWithBinary(t, "laptop", "10.0.0.1")
	first := workerCommandPattern.FindStringSubmatch(m.startCluster(t, "taskraft cluster start --port 7500"))[1]
	m.run(t, "taskraft submit --queue later -- true > id;"+stopClusterScript)

	m.run(t, "hostname other; ip addr flush dev eth0; ip addr add 10.0.0.9/24 dev eth0")
	if out := m.startCluster(t, "taskraft cluster start"); strings.Contains(out, "tktok1_") || !strings.Contains(out, "--masters 10.0.0.9:7500 ") {
		t.Errorf("want the new address and no secret in the log of the second start:\n%s", out)
	}
	m.run(t, "taskraft task get $(< id); taskraft submit --wait -- true; taskraft token remove laptop-workers --yes; rm .local/share/taskraft/admin.token;"+stopClusterScript)

	if next := workerCommandPattern.FindStringSubmatch(m.startCluster(t, "taskraft cluster start")); next == nil || next[1] == first {
		t.Errorf("after the token was removed, the command printed %q", next)
	}
	m.run(t, "taskraft submit --wait -- true; ! TASKRAFT_TOKEN="+first+" taskraft whoami --masters 10.0.0.9:7500")
	for command, want := range map[string]string{
		"--port 8400 --join 10.0.0.2":                "the first master of a cluster",
		"--port 8400 --join 10.0.0.2 --data-dir new": "--join needs the cluster's key",
		"--port 8400": "the master exited",
		"":            "in use",
	} {
		if out := m.run(t, "! taskraft cluster start "+command); !strings.Contains(out, want) {
			t.Errorf("cluster start %s: want %q:\n%s", command, want, out)
		}
	}
}
