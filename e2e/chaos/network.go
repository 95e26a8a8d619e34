package main

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/netspace"
)

// network connects masters and clients, and injects faults between them. It is implemented by
// proxies, which need no privileges, and by network namespaces, which really drop packets.
type network interface {
	// Name describes the network in the output.
	Name() string
	// Place gives a master its addresses before its first start.
	Place(*localcluster.Master) error
	// Block stops all traffic that the parties in from send to the parties in to.
	Block(from, to []string) error
	// Slow delays the traffic between masters, and loses the fraction loss of it.
	Slow(delay time.Duration, loss float64) error
	// Heal undoes Block and Slow.
	Heal() error
	// Dial connects a party of clients to an address.
	Dial(ctx context.Context, party, addr string) (net.Conn, error)
	// Home returns the network namespace in which a party's processes run, or nil for this
	// program's own.
	Home(party string) *os.File
	// Host returns the IP address at which masters reach this program.
	Host() string
	Close() error
}

// A party is an endpoint of the network. Each master is a party under its own name. Half of the
// clients and workers are in mainParty, and half in sideParty, which can be partitioned off
// together with a master.
const (
	mainParty = netspace.Here
	sideParty = netspace.Side
)

// partition blocks the traffic between two groups of parties in both directions.
func partition(n network, a, b []string) error {
	if err := n.Block(a, b); err != nil {
		return err
	}
	return n.Block(b, a)
}
