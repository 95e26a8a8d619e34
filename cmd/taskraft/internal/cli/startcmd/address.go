package startcmd

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// hostAddress is an address at which other machines can reach this machine.
type hostAddress struct {
	host   string
	device string // the network interface; "" if the user has chosen the host
	ipv4   bool
}

// offlineAddress is used while the machine has no network address.
var offlineAddress = hostAddress{host: "127.0.0.1", device: "none"}

// machineAddresses returns the addresses of the connected interfaces, IPv4 first. Container bridges
// and VPNs are created after the hardware interfaces, so they come later in the list.
func machineAddresses() []hostAddress {
	var v4, v6 []hostAddress
	interfaces, _ := net.Interfaces() // an error is treated as having no address
	for _, i := range interfaces {
		addrs, _ := i.Addrs()
		for _, addr := range addrs {
			switch n, ok := addr.(*net.IPNet); {
			case !ok || i.Flags&net.FlagRunning == 0 || !n.IP.IsGlobalUnicast():
			case n.IP.To4() != nil:
				v4 = append(v4, hostAddress{host: n.IP.String(), device: i.Name, ipv4: true})
			default:
				v6 = append(v6, hostAddress{host: n.IP.String(), device: i.Name})
			}
		}
	}
	return append(v4, v6...)
}

// initialAddress returns the address to start the master at. If the machine has no address and the
// master joins another machine, initialAddress waits for the network.
func initialAddress(ctx context.Context, a *app.App, home *clusterHome) hostAddress {
	if home.Host != "" {
		return hostAddress{host: home.Host}
	}
	found := machineAddresses()
	switch {
	case len(found) == 0 && home.joinsRemotely():
		a.Info("waiting for a network address")
		return offlineAddress.awaitReplacement(ctx)
	case len(found) == 0:
		a.Warn("found no network address, so other machines cannot join until there is one")
		return offlineAddress
	case len(found) > 1 && found[1].ipv4 == found[0].ipv4:
		a.Info("using the address %s; --host selects another, such as %s", found[0].host, found[1].host)
	}
	return found[0]
}

// replacement returns the address in found that the master should move to, or h if it should stay.
// An address on the same interface replaces h if h is gone and both have the same IP version, or if
// it is IPv4 and h is IPv6. Any address replaces offlineAddress.
//
// h stays if its interface is merely down, or has only IPv6 left, because the interface will
// probably get that address back.
func (h hostAddress) replacement(found []hostAddress) hostAddress {
	gone := !slices.Contains(found, h)
	for _, next := range found {
		switch {
		case h == offlineAddress:
			return next
		case next.device != h.device:
		case gone && next.ipv4 == h.ipv4, next.ipv4 && !h.ipv4:
			return next
		}
	}
	return h
}

// awaitReplacement polls until another address replaces h, and returns that address. It returns h
// once ctx is done.
func (h hostAddress) awaitReplacement(ctx context.Context) hostAddress {
	for sleep.For(ctx, time.Second) == nil {
		if next := h.replacement(machineAddresses()); next != h {
			return next
		}
	}
	return h
}
