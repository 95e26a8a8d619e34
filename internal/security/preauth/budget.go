package preauth

import (
	"container/list"
	"net"
	"sync"
)

// MaxBytes is the size of a master's budget. It is enough for the simultaneous TLS handshakes of
// more than a thousand clients.
const MaxBytes = 128 << 20

// largeSourceDivisor determines which IP addresses are evicted from first: those that hold more
// than 1/largeSourceDivisor of the budget. Fewer than largeSourceDivisor addresses can be that
// large, so the largest is quick to find.
const largeSourceDivisor = 16

// Budget is the memory that unauthenticated clients may hold together. It is safe for concurrent use.
type Budget struct {
	maxBytes      int
	minClaimBytes int

	mu           sync.Mutex
	usedBytes    int
	evictions    uint64
	claims       list.List          // of *Claim, oldest first
	sources      map[string]*source // by IP address
	largeSources map[*source]struct{}
}

// source holds the claims of one IP address.
type source struct {
	host      string
	usedBytes int
	claims    list.List // of *Claim, oldest first
}

// Claim is the part of a Budget that one connection or call holds.
type Claim struct {
	budget *Budget
	evict  func()

	// The fields below are guarded by budget.mu.
	source                       *source // nil after the release or eviction
	bytes                        int
	budgetElement, sourceElement *list.Element
}

// NewBudget returns a budget of maxBytes. It also holds at most maxClaims claims, because each
// connection takes a file descriptor. Both must be positive.
func NewBudget(maxBytes, maxClaims int) *Budget {
	return &Budget{
		maxBytes:      maxBytes,
		minClaimBytes: maxBytes / maxClaims,
		sources:       make(map[string]*source),
		largeSources:  make(map[*source]struct{}),
	}
}

// Claim charges bytes to the client at an address, until the claim is released or evicted. An
// eviction calls evict once, which must free the memory. It may do so before Claim returns.
func (b *Budget) Claim(client net.Addr, bytes int, evict func()) *Claim {
	// An address without a port yields an empty host, so all such clients count as one address.
	host, _, _ := net.SplitHostPort(client.String())
	c := &Claim{budget: b, evict: evict, bytes: bytes}
	b.mu.Lock()
	c.source = b.sources[host]
	if c.source == nil {
		c.source = &source{host: host}
		b.sources[host] = c.source
	}
	c.budgetElement = b.claims.PushBack(c)
	c.sourceElement = c.source.claims.PushBack(c)
	b.charge(c.source, c.chargedBytes())
	b.mu.Unlock()
	b.evictExcess()
	return c
}

// Evictions returns how many claims were evicted because the budget was full. It returns 0 for a
// nil Budget.
func (b *Budget) Evictions() uint64 {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.evictions
}

// Grow adds bytes to the claim, unless the claim has been released or evicted.
func (c *Claim) Grow(bytes int) {
	b := c.budget
	b.mu.Lock()
	if c.source != nil {
		before := c.chargedBytes()
		c.bytes += bytes
		b.charge(c.source, c.chargedBytes()-before)
	}
	b.mu.Unlock()
	b.evictExcess()
}

// Release returns the claim's bytes to the budget. It may be called again, and after an eviction.
func (c *Claim) Release() {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	if c.source != nil {
		c.budget.remove(c)
	}
}

func (c *Claim) chargedBytes() int { return max(c.bytes, c.budget.minClaimBytes) }

// evictExcess evicts claims until the rest fit. It calls their functions without the lock, because
// closing a connection releases claims.
func (b *Budget) evictExcess() {
	var evicted []*Claim
	b.mu.Lock()
	for b.usedBytes > b.maxBytes {
		c := b.nextToEvict()
		b.remove(c)
		b.evictions++
		evicted = append(evicted, c)
	}
	b.mu.Unlock()
	for _, c := range evicted {
		c.evict()
	}
}

// nextToEvict returns the oldest claim of the IP address that holds the most memory, so that a
// flood from a few addresses displaces only itself.
//
// If no address holds a large share of the budget, it returns the oldest claim of all instead.
// Without this exception, a flood from thousands of addresses would make any client with two
// connections the largest holder.
func (b *Budget) nextToEvict() *Claim {
	claims := &b.claims
	maxUsed := 0
	for s := range b.largeSources {
		if s.usedBytes > maxUsed {
			claims = &s.claims
			maxUsed = s.usedBytes
		}
	}
	return claims.Front().Value.(*Claim)
}

func (b *Budget) remove(c *Claim) {
	s := c.source
	c.source = nil
	b.claims.Remove(c.budgetElement)
	s.claims.Remove(c.sourceElement)
	b.charge(s, -c.chargedBytes())
	if s.claims.Len() == 0 {
		delete(b.sources, s.host)
	}
}

func (b *Budget) charge(s *source, bytes int) {
	b.usedBytes += bytes
	s.usedBytes += bytes
	if s.usedBytes > b.maxBytes/largeSourceDivisor {
		b.largeSources[s] = struct{}{}
	} else {
		delete(b.largeSources, s)
	}
}
