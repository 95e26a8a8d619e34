package preauth

import (
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"slices"
	"testing"
)

// evictionLog creates claims, and records their evictions by name.
type evictionLog struct {
	budget  *Budget
	evicted []string
}

func (l *evictionLog) claim(name, ip string, bytes int) *Claim {
	addr := net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(ip), 1))
	return l.budget.Claim(addr, bytes, func() { l.evicted = append(l.evicted, name) })
}

func (l *evictionLog) want(t *testing.T, names ...string) {
	t.Helper()
	if !slices.Equal(l.evicted, names) || l.budget.Evictions() != uint64(len(names)) {
		t.Errorf("evicted %q, and counted %d, want %q", l.evicted, l.budget.Evictions(), names)
	}
}

func TestFloodFromOneAddressEvictsItsOwnOldestClaims(t *testing.T) {
	l := &evictionLog{budget: NewBudget(100, math.MaxInt)}
	l.claim("client", "10.0.0.1", 20)
	for i := range 6 {
		l.claim(fmt.Sprint("flood", i), "10.0.0.2", 20)
	}
	l.claim("second client", "10.0.0.1", 20)
	l.claim("client behind the same proxy", "10.0.0.2", 20)
	l.want(t, "flood0", "flood1", "flood2", "flood3")
}

func TestFloodFromManyAddressesEvictsTheOldestClaims(t *testing.T) {
	l := &evictionLog{budget: NewBudget(100, math.MaxInt)}
	for i := range 100 {
		l.claim(fmt.Sprint("flood", i), fmt.Sprint("10.0.1.", i), 1)
	}
	l.claim("client", "10.0.0.1", 1).Grow(2)
	l.want(t, "flood0", "flood1", "flood2")
}

func TestClaimsAreLimitedInNumber(t *testing.T) {
	l := &evictionLog{budget: NewBudget(100, 2)}
	for _, name := range []string{"a", "b", "c"} {
		l.claim(name, "10.0.0.1", 1)
	}
	l.want(t, "a")
}

func TestReleasedClaimHoldsNothing(t *testing.T) {
	l := &evictionLog{budget: NewBudget(100, math.MaxInt)}
	released := l.claim("released", "10.0.0.1", 100)
	released.Release()
	released.Grow(1000)
	released.Release()
	l.claim("oversized", "10.0.0.1", 100).Grow(1)
	l.want(t, "oversized")
	if b := l.budget; b.usedBytes != 0 || len(b.sources) != 0 || len(b.largeSources) != 0 {
		t.Errorf("%d bytes, %d sources and %d heavy sources are left", b.usedBytes, len(b.sources), len(b.largeSources))
	}
}

func TestConnIsChargedWhileItIsAnonymous(t *testing.T) {
	const maxCharge = socketBytes + protocolBytes + memoryPerInputByte*MaxInputBytes
	b := NewBudget(MaxBytes, math.MaxInt)
	client, server := net.Pipe()
	c := b.Admit(server)
	receive := func(bytes int) {
		go func() { _, _ = client.Write(make([]byte, bytes)) }()
		if _, err := io.ReadFull(c, make([]byte, bytes)); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		name      string
		do        func()
		wantBytes int
	}{
		{"the handshake's start", c.BeginProtocol, socketBytes + protocolBytes},
		{"input", func() { receive(10) }, socketBytes + protocolBytes + memoryPerInputByte*10},
		{"years of health checks", func() { receive(1 << 20); receive(1) }, maxCharge},
		{"Leave", c.LeaveBudget, 0},
		{"authenticated input", func() { receive(10) }, 0},
		{"Reenter", func() { c.ReenterBudget(20) }, socketBytes + protocolBytes + memoryPerInputByte*20},
		{"a second Reenter", func() { c.ReenterBudget(30) }, socketBytes + protocolBytes + memoryPerInputByte*20},
		{"Close", func() { c.Close() }, 0},
		{"Reenter after Close", func() { c.LeaveBudget(); c.ReenterBudget(0) }, 0},
	} {
		step.do()
		if b.usedBytes != step.wantBytes {
			t.Errorf("after %s the charge is %d, want %d", step.name, b.usedBytes, step.wantBytes)
		}
	}
}

func TestEvictionClosesTheConnAndStopsItsWork(t *testing.T) {
	b := NewBudget(MaxBytes, 1)
	client, server := net.Pipe()
	stopped := false
	b.Admit(server).OnEvict(func() { stopped = true })
	next, _ := net.Pipe()
	b.Admit(next)
	if _, err := client.Read(make([]byte, 1)); err != io.EOF || !stopped {
		t.Errorf("the client reads %v, and stopped is %t", err, stopped)
	}
}
