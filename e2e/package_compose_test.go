package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// composeFile holds the parts of deploy/compose.yaml that the test uses.
type composeFile struct {
	Services map[string]composeService
	Secrets  map[string]struct{ File string }
}

type composeService struct {
	Command     []string
	Environment map[string]string
	Healthcheck struct{ Test []string }
	Secrets     []string
	Volumes     []string
}

// TestPackageCompose runs the services of deploy/compose.yaml from the image's files, as a
// container engine would. All services share one loopback interface, so n2:7401 becomes
// 127.0.0.1:21021. They must form a healthy cluster with TLS.
func TestPackageCompose(t *testing.T) {
	root := newPackageMachine(t)
	unpackImage(t, root)
	var c composeFile
	must(t, yaml.Unmarshal([]byte(readRepoFile(t, "deploy/compose.yaml")), &c))
	names := slices.Sorted(maps.Keys(c.Services))
	if len(names) != 3 || c.Secrets["cluster_key"].File == "" {
		t.Fatalf("services %q, secrets %v", names, c.Secrets)
	}
	var pairs []string
	for i, name := range names {
		for port := range 3 {
			pairs = append(pairs, fmt.Sprintf("%s:%d", name, 7400+port), loopbackAddr(i, port))
		}
	}
	addresses := strings.NewReplacer(pairs...)
	root.run(t, `cd /mnt/image; mkdir -p run/secrets volumes proc
		usr/bin/taskraft key new run/secrets/cluster_key; chown 65532 run/secrets/cluster_key`)

	commandPrefix := map[string]string{}
	var masters []*localcluster.Process
	for i, name := range names {
		s := c.Services[name]
		s.Environment["TASKRAFT_GRPC_ADDR"], s.Environment["TASKRAFT_HTTP_ADDR"] = loopbackAddr(i, 0), loopbackAddr(i, 2)
		commandPrefix[name] = root.containerCommandPrefix(t, s, addresses)
		p := root.startBackground(t, name, commandPrefix[name]+"/usr/bin/taskraft "+strings.Join(s.Command, " "))
		masters = append(masters, p)
	}
	for i, name := range names {
		check := c.Services[name].Healthcheck.Test
		if check[0] != "CMD" {
			t.Fatalf("the health check %q needs a shell, which the image has not", check)
		}
		script := commandPrefix[name] + strings.ReplaceAll(strings.Join(check[1:], " "), "127.0.0.1:7402", loopbackAddr(i, 2))
		must(t, localcluster.Poll(withTimeout(t, commandTimeout), 200*time.Millisecond, name+" to be healthy", func() bool {
			return strings.Contains(root.run(t, "("+script+" 2>&1) || true"), `"ready":true`)
		}))
	}
	if out := root.run(t, commandPrefix["n1"]+"/usr/bin/taskraft cluster health"); strings.Contains(out, "problem") {
		t.Errorf("the cluster is not healthy:\n%s", out)
	}
	for _, p := range masters {
		root.stop(t, p)
	}
}

// loopbackAddr returns the address that replaces port 7400+portOffset of the i-th service.
func loopbackAddr(i, portOffset int) string {
	return fmt.Sprintf("127.0.0.1:%d", 21010+10*i+portOffset)
}

// containerCommandPrefix creates the service's volume, and returns a shell command prefix that runs
// a program of the image as the service would. The program runs as the image's user, with only the
// service's environment, secret and volume.
func (m *packageMachine) containerCommandPrefix(t *testing.T, s composeService, addresses *strings.Replacer) string {
	t.Helper()
	if len(s.Secrets) != 1 || len(s.Volumes) != 1 {
		t.Fatalf("a service has the secrets %q and the volumes %q, want one of each", s.Secrets, s.Volumes)
	}
	volume, target, _ := strings.Cut(s.Volumes[0], ":")
	// a container engine gives a new volume the owner of its mount point
	m.run(t, "cp -a /mnt/image"+target+" /mnt/image/volumes/"+volume)
	var env strings.Builder
	for _, key := range slices.Sorted(maps.Keys(s.Environment)) {
		fmt.Fprintf(&env, " %s=%s", key, addresses.Replace(s.Environment[key]))
	}
	return "exec unshare --mount sh -ec 'cd /mnt/image; mount --bind volumes/" + volume + " ." + target + "; mount --bind /proc proc; " +
		"exec /usr/bin/env -i" + env.String() + " /usr/sbin/chroot --userspec=65532:65532 . \"$@\"' sh "
}
