package main

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/netspace"
)

// network is what connects masters and clients, and how it is broken: by proxies,
// which need no rights, or by network namespaces, in which packets are lost.
type network interface {
	// Name is for people.
	Name() string
	// Place gives a master its addresses before its first start.
	Place(*localcluster.Master) error
	// Block lets nothing through any more that the first parties send to the second.
	Block(from, to []string) error
	// Slow delays what masters send each other, and loses a share of it.
	Slow(delay time.Duration, loss float64) error
	// Heal undoes all that.
	Heal() error
	// Dial connects a party of clients to an address.
	Dial(ctx context.Context, party, addr string) (net.Conn, error)
	// Home is the network namespace that a party's processes run in, nil for ours.
	Home(party string) *os.File
	Close() error
}

// The parties beside the masters, which have their names: clients and workers, half
// of them here and half on a side that can be cut off with a master.
const (
	mainParty = netspace.Here
	sideParty = netspace.Side
)

// partition cuts two groups of parties off from each other.
func partition(n network, a, b []string) error {
	if err := n.Block(a, b); err != nil {
		return err
	}
	return n.Block(b, a)
}
