package startcmd

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// hostAddress is how other machines reach this one.
type hostAddress struct {
	host   string
	device string // its network interface; "" if the user has chosen the host
	ipv4   bool
}

// offlineAddress stands in while the machine has no address.
var offlineAddress = hostAddress{host: "127.0.0.1", device: "none"}

// machineAddresses returns the addresses of the connected interfaces, IPv4 first. Bridges of containers and VPNs
// are created after the hardware's interfaces, so they come later.
func machineAddresses() []hostAddress {
	var v4, v6 []hostAddress
	interfaces, _ := net.Interfaces() // an error is reported as no address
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

// initialAddress returns the address to start with. A master that has joined another machine waits for the network.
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

// replacement returns the address that has replaced h on its interface, or h. An interface that is merely down, or has
// only IPv6 left, will probably get its address back.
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

// awaitReplacement returns the address that replaces h, or h when ctx ends.
func (h hostAddress) awaitReplacement(ctx context.Context) hostAddress {
	for sleep.For(ctx, time.Second) == nil {
		if next := h.replacement(machineAddresses()); next != h {
			return next
		}
	}
	return h
}
