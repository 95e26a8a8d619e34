package netspace

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// Bridge connects network namespaces, one for each node, to a bridge in this process's namespace. A
// node is a master, Side or Here.
//
// To block the traffic from one node to another, the sender's neighbour table gets an Ethernet
// address that no node has. The packets are then lost in that direction, as on a broken wire, and
// no connection is notified.
type Bridge struct {
	number            int // selects this cluster's subnet, bridge name and link names
	nodes             []string
	namespaces        map[string]*os.File // keyed by node; Here has no entry
	ownNamespace      *os.File
	isDelayingPackets bool
}

// The nodes other than the masters. A master's node has the master's name.
const (
	Here = "here" // this process
	// Side is a separate namespace for clients. A test can put it on the same side of a partition
	// as a master.
	Side = "side"
)

// unusedMAC is an Ethernet address that no node has.
const unusedMAC = "02:00:00:00:ff:ff"

// NewBridge creates a namespace for each master and one for Side. Bridges that exist at the same
// time need different numbers. Call it only after Enter.
func NewBridge(number int, masters []*localcluster.Master) (s *Bridge, err error) {
	s = &Bridge{number: number, namespaces: make(map[string]*os.File)}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if s.ownNamespace, err = os.Open("/proc/self/ns/net"); err != nil {
		return s, err
	}
	for _, m := range masters {
		s.nodes = append(s.nodes, m.Name)
	}
	s.nodes = append(s.nodes, Side, Here)
	err = runIP(nil,
		"link add "+s.bridgeName()+" address "+s.mac(Here)+" type bridge",
		"addr add "+s.addr(Here)+"/24 dev "+s.bridgeName(),
		"link set "+s.bridgeName()+" up")
	if err != nil {
		return s, err
	}
	for i, p := range s.nodes[:len(s.nodes)-1] {
		if s.namespaces[p], err = localcluster.NewNetwork(); err != nil {
			return s, err
		}
		outer := fmt.Sprintf("v%d-%d", number, i)
		err = runIP(s.namespaces[p],
			"link set lo up",
			fmt.Sprintf("link add eth0 address %s type veth peer name %s netns /proc/%d/fd/%d", s.mac(p), outer, os.Getpid(), s.ownNamespace.Fd()),
			"addr add "+s.addr(p)+"/24 dev eth0",
			"link set eth0 up")
		if err == nil {
			err = runIP(nil, "link set "+outer+" master "+s.bridgeName(), "link set "+outer+" up")
		}
		if err != nil {
			return s, err
		}
	}
	return s, s.Heal()
}

// Name describes the network.
func (s *Bridge) Name() string { return "network namespaces" }

func (s *Bridge) bridgeName() string { return fmt.Sprintf("br%d", s.number) }

func (s *Bridge) hostNumber(node string) int { return slices.Index(s.nodes, node) + 1 }

func (s *Bridge) addr(node string) string {
	return fmt.Sprintf("10.71.%d.%d", s.number, s.hostNumber(node))
}

func (s *Bridge) mac(node string) string {
	return fmt.Sprintf("02:00:00:00:%02x:%02x", s.number, s.hostNumber(node))
}

func (s *Bridge) device(node string) string {
	if node == Here {
		return s.bridgeName()
	}
	return "eth0"
}

// Host returns the IP address at which the other nodes reach this process.
func (s *Bridge) Host() string { return s.addr(Here) }

// Home returns the namespace that a node's processes run in, or nil for this process's namespace.
func (s *Bridge) Home(node string) *os.File { return s.namespaces[node] }

// Place assigns a master its namespace and addresses. Call it before the master's first start.
func (s *Bridge) Place(m *localcluster.Master) error {
	m.Net = s.namespaces[m.Name]
	m.GRPC = s.addr(m.Name) + ":7400"
	m.Raft = s.addr(m.Name) + ":7401"
	m.HTTP = s.addr(m.Name) + ":7402"
	return nil
}

// Block drops all packets that the nodes in from send to the nodes in to.
func (s *Bridge) Block(from, to []string) error {
	for _, a := range from {
		var lines []string
		for _, b := range to {
			lines = append(lines, s.neighbourCommand(a, b, unusedMAC))
		}
		if err := runIP(s.namespaces[a], lines...); err != nil {
			return err
		}
	}
	return nil
}

// neighbourCommand returns the ip command that makes node use this Ethernet address for peer.
func (s *Bridge) neighbourCommand(node, peer, mac string) string {
	return fmt.Sprintf("neigh replace %s lladdr %s dev %s nud permanent", s.addr(peer), mac, s.device(node))
}

// Heal undoes Block and Slow.
func (s *Bridge) Heal() error {
	for _, a := range s.nodes {
		var lines []string
		for _, b := range s.nodes {
			if a != b {
				lines = append(lines, s.neighbourCommand(a, b, s.mac(b)))
			}
		}
		if err := runIP(s.namespaces[a], lines...); err != nil {
			return err
		}
	}
	if !s.isDelayingPackets {
		return nil
	}
	s.isDelayingPackets = false
	return s.runOnEachMaster("tc", "qdisc", "del", "dev", "eth0", "root")
}

// Slow delays the packets that masters send, and drops some of them. loss is the fraction to drop,
// from 0 to 1. Slow needs tc with netem.
func (s *Bridge) Slow(delay time.Duration, loss float64) error {
	s.isDelayingPackets = true
	err := s.runOnEachMaster("tc", "qdisc", "replace", "dev", "eth0", "root", "netem",
		"delay", fmt.Sprintf("%dus", delay.Microseconds()), "loss", fmt.Sprintf("%.1f%%", 100*loss))
	if err != nil {
		s.isDelayingPackets = false
		return fmt.Errorf("%w: tc has no netem here", errors.ErrUnsupported)
	}
	return nil
}

func (s *Bridge) runOnEachMaster(command string, args ...string) error {
	for _, p := range s.nodes[:len(s.nodes)-2] {
		if err := localcluster.RunInNetwork(s.namespaces[p], exec.Command(command, args...).Run); err != nil {
			return fmt.Errorf("%s %s: %w", command, strings.Join(args, " "), err)
		}
	}
	return nil
}

// Dial connects to an address from a node's namespace.
func (s *Bridge) Dial(ctx context.Context, node, addr string) (conn net.Conn, err error) {
	err = localcluster.RunInNetwork(s.namespaces[node], func() (err error) {
		// with a single address, the socket is created on this thread, and so in the namespace
		conn, err = (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		return err
	})
	return conn, err
}

// Close releases the namespaces. Their processes must have exited.
func (s *Bridge) Close() error {
	var errs []error
	for _, f := range s.namespaces {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	if s.ownNamespace != nil {
		errs = append(errs, s.ownNamespace.Close())
	}
	return errors.Join(errs...)
}

// runIP runs lines as a batch of ip commands in a network namespace.
func runIP(ns *os.File, lines ...string) error {
	var out bytes.Buffer
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n"))
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := localcluster.RunInNetwork(ns, cmd.Run); err != nil {
		return fmt.Errorf("ip: %w: %.300s", err, strings.TrimSpace(out.String()))
	}
	return nil
}
