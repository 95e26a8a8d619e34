package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// restateConfig follows Restate's guide to clusters. Its log servers call fsync by default. The last four
// settings save CPU time on a machine that the nodes share.
const restateConfig = `
node-name = %[1]q
auto-provision = %[2]t
default-replication = 2
disable-telemetry = true
log-filter = "warn"
listen-mode = "tcp"
bind-address = %[3]q
advertised-address = "http://%[3]s"
ingress.bind-address = %[4]q
admin.bind-address = %[5]q
metadata-client.addresses = ["http://%[6]s", "http://%[7]s", "http://%[8]s"]
default-num-partitions = %[9]d
networking.disable-compression = true
rocksdb-disable-statistics = true
rocksdb-perf-level = "disable"
`

// StartRestate starts three Restate nodes with their data under dir. Servers.Addrs holds an admin
// address and then the three ingress addresses. Restate checks online for new releases, so
// StartRestate fails unless loopback is the only network interface that is up.
func StartRestate(ctx context.Context, dir string) (Servers, error) {
	links, err := net.Interfaces()
	if err != nil {
		return Servers{}, err
	}
	if slices.ContainsFunc(links, func(l net.Interface) bool { return l.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp }) {
		return Servers{}, errors.New("start Restate: this network namespace has more than loopback")
	}
	ports, err := localcluster.FreePorts(9)
	if err != nil {
		return Servers{}, err
	}
	var nodes [3]daemon
	fabric := ports[:3]
	ingress := ports[3:6]
	admin := ports[6:]
	servers := Servers{Addrs: []string{loopbackAddr(admin[0])}, Stop: func() (err error) {
		for _, n := range nodes {
			if n.process != nil {
				err = errors.Join(err, n.process.Kill())
			}
		}
		return err
	}}
	for i := range nodes {
		n, name := &nodes[i], fmt.Sprint("n", i+1)
		n.addr = loopbackAddr(ingress[i])
		config := fmt.Sprintf(restateConfig, name, i == 0, loopbackAddr(fabric[i]), n.addr, loopbackAddr(admin[i]),
			loopbackAddr(fabric[0]), loopbackAddr(fabric[1]), loopbackAddr(fabric[2]), max(runtime.NumCPU()/2, 1))
		if n.process, err = startRestateNode(dir, name, config); err == nil {
			err = n.waitUntilListening(ctx, startTimeout)
		}
		if err != nil {
			return Servers{}, errors.Join(err, servers.Stop())
		}
		servers.Addrs = append(servers.Addrs, n.addr)
	}
	return servers, nil
}

func startRestateNode(dir, name, config string) (*localcluster.Process, error) {
	pinned, _ := filepath.Glob(".tools/workflows/node_modules/@restatedev/restate-server-*/bin/restate-server") // the pattern is valid
	if len(pinned) == 0 {
		return nil, fmt.Errorf("restate-server: %w", ErrUnavailable)
	}
	file := filepath.Join(dir, name+".toml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, err
	}
	return localcluster.Start(localcluster.Spec{
		Name: name, Path: pinned[0], Args: []string{"--config-file", file, "--base-dir", dir}, Log: filepath.Join(dir, name+".log"),
	})
}
