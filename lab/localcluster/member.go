package localcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Join starts an additional master, which joins the running cluster with --join.
func (c *Cluster) Join(name string) (*Master, error) {
	ports, err := FreePorts(3)
	if err != nil {
		return nil, err
	}
	m := &Master{
		Name: name, GRPC: loopbackAddr(ports[0]), Raft: loopbackAddr(ports[1]), HTTP: loopbackAddr(ports[2]),
		cluster: c, joinedExistingCluster: true, membershipFlags: []string{"--join", strings.Join(c.Addrs(), ",")},
	}
	if err := m.Start(); err != nil {
		return nil, err
	}
	c.masters = append(c.masters, m)
	return m, nil
}

// Wipe deletes the data of a stopped master, and makes the master start with --rejoin from now on.
func (m *Master) Wipe() error {
	if m.Running() {
		return fmt.Errorf("wipe %s: it runs", m.Name)
	}
	m.Rejoin()
	return os.RemoveAll(filepath.Join(m.cluster.dir, m.Name))
}

// Reset deletes the data of a stopped master, which then starts as a founder of a new cluster.
func (m *Master) Reset() error {
	err := m.Wipe()
	m.membershipFlags = nil
	return err
}

// Rejoin makes the master start with --rejoin from now on, as it must after losing its data.
func (m *Master) Rejoin() {
	m.membershipFlags = []string{"--peers", m.cluster.peersFlag(), "--rejoin"}
	if m.joinedExistingCluster {
		m.membershipFlags = []string{"--join", strings.Join(m.cluster.Addrs(), ","), "--rejoin"}
	}
}

// Forget removes a master that has left the cluster from Masters, and closes the connection to it.
func (c *Cluster) Forget(m *Master) error {
	c.masters = slices.DeleteFunc(c.masters, func(o *Master) bool { return o == m })
	return m.close()
}
