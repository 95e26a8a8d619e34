//go:build !linux

package localuser

import (
	"errors"
	"math"
	"net/netip"
)

func lookupSocketOwner(netip.AddrPort, netip.AddrPort) (uid uint32, found bool, err error) {
	return 0, false, errors.New("this is supported on Linux only")
}

func overflowUID() uint32 { return math.MaxUint32 }
