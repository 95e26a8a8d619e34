package localcluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// These ports are below the range from which Linux takes the source ports of outgoing connections,
// so that the port of a killed master is still free when it restarts. They are also below the ports
// of the SDKs' tests.
const (
	lowestPort    = 10_000
	portsPerBlock = 25
	numPortBlocks = 400
	// maxReservations limits how many blocks of consecutive ports one process reserves. Beyond it,
	// the oldest reservation is released.
	maxReservations = 64
)

// portAllocator hands out the ports of blocks that it has reserved. A reservation is a UDP socket
// on the block's first port. That socket excludes other processes, leaves the TCP ports free, and
// is released when its process exits.
type portAllocator struct {
	mu           sync.Mutex
	block        int // the index of the block of ports that the allocator last tried to reserve
	remaining    int // how many ports of the current block have not been tried yet
	reservations []net.PacketConn
}

var processPorts = portAllocator{block: rand.IntN(numPortBlocks)}

// FreePorts returns n different loopback ports on which nothing listens now. No other caller gets them, in this
// process or another, so parallel tests cannot take the ports of each other's stopped masters.
func FreePorts(n int) ([]int, error) { return processPorts.allocate(n) }

func (s *portAllocator) allocate(n int) ([]int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ports := make([]int, 0, n)
	var err error
	for tried := 0; len(ports) < n; {
		switch {
		case s.remaining > 0:
			port := lowestPort + (s.block+1)*portsPerBlock - s.remaining
			s.remaining--
			if isPortFree(port) {
				ports = append(ports, port)
			}
		case tried == numPortBlocks:
			return nil, errors.Join(fmt.Errorf("find %d free ports from %d to %d: only %d", n, lowestPort, lowestPort+numPortBlocks*portsPerBlock, len(ports)), err)
		default:
			tried++
			err = s.reserveNext()
		}
	}
	return ports, nil
}

func (s *portAllocator) reserveNext() error {
	s.block = (s.block + 1) % numPortBlocks
	reservation, err := net.ListenPacket("udp", loopbackAddr(lowestPort+s.block*portsPerBlock))
	if err != nil {
		return err
	}
	s.reservations = append(s.reservations, reservation)
	s.remaining = portsPerBlock
	if len(s.reservations) > maxReservations {
		err, s.reservations = s.reservations[0].Close(), s.reservations[1:]
	}
	return err
}

// FreeAddress returns a loopback address on which nothing listens now.
func FreeAddress() (string, error) {
	ports, err := FreePorts(1)
	if err != nil {
		return "", err
	}
	return loopbackAddr(ports[0]), nil
}

func isPortFree(port int) bool {
	l, err := net.Listen("tcp", loopbackAddr(port))
	if err != nil {
		return false
	}
	return l.Close() == nil
}

func loopbackAddr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
