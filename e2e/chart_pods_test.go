package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// containerSpec holds the fields of a Kubernetes container that the tests use.
type containerSpec struct {
	Command, Args []string
	Env           []struct{ Name, Value string }
	EnvFrom       []struct {
		Secret struct{ Name string } `yaml:"secretRef"`
	} `yaml:"envFrom"`
	Startup   probeSpec `yaml:"startupProbe"`
	Readiness probeSpec `yaml:"readinessProbe"`
}

type probeSpec struct {
	Get struct{ Path, Scheme string } `yaml:"httpGet"`
}

// TestChartRuns starts the chart's pods with their arguments, user, host names and read-only file
// system, and checks that they form a cluster that runs tasks. One pod then moves to another IP
// address, as every pod does in an upgrade, and another pod loses its volume.
func TestChartRuns(t *testing.T) {
	t.Parallel()
	manifest := renderChart(t, map[string]any{"workers": map[string]any{"replicas": 1, "image": "x", "allowCommands": []any{"gzip"}}}, chartTemplates...)
	master := parseContainer(t, manifest, "StatefulSet")
	worker := parseContainer(t, manifest, "Deployment")
	r := newMachineNetwork(t)
	key := filepath.Join(r.sharedDir, "cluster.key")
	if out, err := exec.CommandContext(t.Context(), binary, "key", "new", key).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	names := map[string]string{"taskraft": "10.0.0.12"}
	for i := range 3 {
		names[fmt.Sprintf("taskraft-%d.taskraft-masters.tasks.svc", i)] = fmt.Sprintf("10.0.0.%d", 11+i)
	}
	r.writeHostsFile(t, names)

	var pods []*machine
	for i := range 3 {
		m := r.boot(t, fmt.Sprintf("taskraft-%d", i), fmt.Sprintf("10.0.0.%d", 11+i))
		m.setUpAsPod(t)
		m.startContainer(t, master)
		pods = append(pods, m)
	}
	for _, m := range pods {
		m.awaitProbes(t, master)
	}
	const exportEnv = "export TASKRAFT_MASTERS=taskraft:7400 TASKRAFT_CLUSTER_KEY_FILE=/etc/taskraft/cluster.key\n"
	const awaitHealthy = "export TASKRAFT_CLUSTER_KEY_FILE=/etc/taskraft/cluster.key; set +x; until taskraft cluster health; do sleep 0.2; done"
	pods[0].run(t, awaitHealthy)
	pods[0].run(t, "taskraft token create workers --may work --cluster-key-file /etc/taskraft/cluster.key > /run/wire/"+worker.EnvFrom[0].Secret.Name)
	pods[0].startContainer(t, worker)
	if out := pods[0].run(t, exportEnv+"taskraft submit --wait -- gzip --version"); !strings.Contains(out, "gzip 1") {
		t.Errorf("a worker of the chart printed %q", out)
	}
	pods[0].run(t, exportEnv+`
cd /var/log
taskraft key ca > ca.pem
taskraft key cert me.pem
curl --fail --cacert ca.pem --cert me.pem https://taskraft:7402/v1/queues
`)

	names["taskraft-2.taskraft-masters.tasks.svc"] = "10.0.0.20"
	r.writeHostsFile(t, names)
	pods[2].restartContainer(t, master, "ip addr flush dev eth0; ip addr add 10.0.0.20/24 dev eth0")
	pods[0].run(t, awaitHealthy)

	rejoin := parseContainer(t, renderChart(t, map[string]any{"extraArgs": []any{"--rejoin"}}, chartTemplates...), "StatefulSet")
	pods[2].restartContainer(t, rejoin, "")
	pods[1].restartContainer(t, rejoin, "rm -r /var/lib/taskraft/*")
	pods[0].run(t, awaitHealthy)
}

// restartContainer stops the pod's container, runs the shell commands in between, starts c and
// waits for its probes to pass.
func (m *machine) restartContainer(t *testing.T, c containerSpec, between string) {
	t.Helper()
	m.run(t, "set +x; kill $(cat /var/log/pid); while kill -0 $(cat /var/log/pid); do sleep 0.05; done 2> /dev/null; "+between)
	m.startContainer(t, c)
	m.awaitProbes(t, c)
}

// parseContainer returns the first container of the manifest's first object of the given kind.
func parseContainer(t *testing.T, manifest, kind string) containerSpec {
	t.Helper()
	for documents := yaml.NewDecoder(strings.NewReader(manifest)); ; {
		var object struct {
			Kind string
			Spec struct {
				Template struct {
					Spec struct{ Containers []containerSpec }
				}
			}
		}
		err := documents.Decode(&object)
		if err == io.EOF {
			t.Fatalf("the chart makes no %s", kind)
		}
		if object.Kind == kind {
			return object.Spec.Template.Spec.Containers[0]
		}
	}
}

// writeHostsFile writes the hosts file that the pods share. names maps host names to IP addresses.
func (n *machineNetwork) writeHostsFile(t *testing.T, names map[string]string) {
	t.Helper()
	lines := []string{"127.0.0.1 localhost"}
	for name, addr := range names {
		lines = append(lines, addr+" "+name)
	}
	slices.Sort(lines)
	must(t, os.WriteFile(filepath.Join(n.sharedDir, "hosts"), []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

// setUpAsPod gives a machine the file system of one of the chart's pods: the binary, the cluster
// key, a data volume that belongs to the pod's group, and a read-only root.
func (m *machine) setUpAsPod(t *testing.T) {
	t.Helper()
	m.run(t, `
install /run/wire/taskraft /usr/bin/taskraft
install -D -m 440 -g 65532 /run/wire/cluster.key /etc/taskraft/cluster.key
mount --bind /run/wire/hosts /etc/hosts
mkdir -p /var/lib/taskraft
mount -t tmpfs data /var/lib/taskraft
chgrp 65532 /var/lib/taskraft
chmod 2775 /var/lib/taskraft
mount -t tmpfs log /var/log
mount -o remount,bind,ro /
`)
}

// startContainer starts c in the background on a machine that setUpAsPod has prepared.
func (m *machine) startContainer(t *testing.T, c containerSpec) {
	t.Helper()
	command := []string{`env -i PATH="$PATH"`}
	for _, variable := range c.Env {
		if variable.Value != "" { // the other variables refer to the pod's fields, and are substituted below
			command = append(command, variable.Name+"="+variable.Value)
		}
	}
	for _, from := range c.EnvFrom {
		command = append(command, "$(cat /run/wire/"+from.Secret.Name+")")
	}
	command = append(command, "setpriv --reuid 65532 --regid 65532 --clear-groups --no-new-privs --bounding-set=-all")
	if len(c.Command) == 0 {
		command = append(command, "taskraft") // the image's entrypoint
	}
	for _, arg := range slices.Concat(c.Command, c.Args) {
		command = append(command, "'"+strings.NewReplacer("$(POD)", m.name, "$(NAMESPACE)", "tasks").Replace(arg)+"'")
	}
	m.run(t, "setsid "+strings.Join(command, " ")+` >> /var/log/taskraft-pod.log 2>&1 < /dev/null &
echo $! > /var/log/pid
`)
}

// awaitProbes waits until the container's startup and readiness probes pass. Like the kubelet, it
// connects by IP address and does not verify the certificate.
func (m *machine) awaitProbes(t *testing.T, c containerSpec) {
	t.Helper()
	for _, p := range []probeSpec{c.Startup, c.Readiness} {
		url := strings.ToLower(p.Get.Scheme) + "://$(hostname -I | tr -d ' '):7402" + p.Get.Path
		m.run(t, "set +x; until curl -sk --fail "+url+"; do sleep 0.1; done")
	}
}
