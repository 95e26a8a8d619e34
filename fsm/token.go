package fsm

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Token is what its holder may do. It is frozen: a change replaces it.
type Token struct {
	Number   uint64 // never given again
	Revision uint64 // 1 at first; each change adds one
	Name     string
	Secrets  []TokenSecret // two while one replaces the other, or one for each login; the newest last
	Rights   rights.Rights
	Expires  int64    // Unix nanoseconds; 0: never
	From     []string // prefixes of IP addresses from which it is taken; none: all
	Rate     uint32   // how many tasks its holders may submit in a second; 0: any number. The leader counts
	MadeAt   int64
	MadeBy   string // principal

	Binding         // zero for an ordinary token
	Person  *Person // nil unless a login has created it
}

// Binding is the subject of an issuer that a token stands for.
type Binding struct{ Issuer, Subject string }

// TokenSecret is how a line is recognized that a token's holder has.
type TokenSecret struct {
	ID         [16]byte // names its public key
	Sum        [32]byte // SHA-256 of the line
	ClusterKey [16]byte // the pin in it
	Expires    int64    // Unix nanoseconds; 0: with the token
}

// RemovedToken is remembered for a while, so that its holder is told what became of it. So is a
// secret that another one has replaced.
type RemovedToken struct {
	Name    string
	At      int64
	By      string // principal; of one that expired, the leader's
	Expired bool
	Renewed bool // only these secrets ended: at that time the token had another one
	IDs     [][16]byte
	Sums    [][32]byte
}

// Tokens are all tokens and issuers at one position of the log. They are frozen: any goroutine may read them.
type Tokens struct {
	all         []*Token // by name
	byNumber    map[uint64]*Token
	byID        map[[16]byte]*Token
	bySum       map[[32]byte]*Token
	byBinding   map[Binding]*Token
	issuers     []*fsmpb.Issuer // by name
	removed     []*RemovedToken // oldest first, at most MaxTokens
	removedID   map[[16]byte]*RemovedToken
	removedSum  map[[32]byte]*RemovedToken
	due         int64     // when a tick must look at them; 0: never
	contentHash base.Hash // the sum of all of their hashes
}

// All returns the tokens by name.
func (t *Tokens) All() iter.Seq[*Token] { return slices.Values(t.all) }

// Len returns how many tokens there are.
func (t *Tokens) Len() int { return len(t.all) }

// Named returns the token of a name, nil if there is none.
func (t *Tokens) Named(name string) *Token {
	if i, ok := t.place(name); ok {
		return t.all[i]
	}
	return nil
}

// Numbered returns the token of a number, nil if there is none any more.
func (t *Tokens) Numbered(n uint64) *Token { return t.byNumber[n] }

// WithID returns the token whose secret has this public key, nil if there is none.
func (t *Tokens) WithID(id [16]byte) *Token { return t.byID[id] }

// WithSum returns the token whose line has this SHA-256, nil if there is none.
func (t *Tokens) WithSum(sum [32]byte) *Token { return t.bySum[sum] }

// BoundTo returns the token of an issuer's subject, nil if there is none.
func (t *Tokens) BoundTo(b Binding) *Token { return t.byBinding[b] }

// RemovedWithID returns what became of the token, or only the secret, with this public key; nil if
// that is not known.
func (t *Tokens) RemovedWithID(id [16]byte) *RemovedToken { return t.removedID[id] }

// RemovedWithSum is RemovedWithID for the SHA-256 of a line.
func (t *Tokens) RemovedWithSum(sum [32]byte) *RemovedToken { return t.removedSum[sum] }

// Tokens returns the present tokens.
func (m *Machine) Tokens() *Tokens { return m.allTokens }

func (t *Tokens) place(name string) (int, bool) {
	return slices.BinarySearchFunc(t.all, name, func(v *Token, name string) int { return cmp.Compare(v.Name, name) })
}

// clone returns a copy that may be changed until others see it.
func (t *Tokens) clone() *Tokens {
	return &Tokens{
		all: slices.Clone(t.all), removed: slices.Clone(t.removed), contentHash: t.contentHash,
		byNumber: copyOf(t.byNumber), byID: copyOf(t.byID), bySum: copyOf(t.bySum),
		removedID: copyOf(t.removedID), removedSum: copyOf(t.removedSum),
		byBinding: copyOf(t.byBinding), issuers: slices.Clone(t.issuers),
	}
}

// copyOf returns a copy of a map that is never nil.
func copyOf[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return make(map[K]V)
	}
	return maps.Clone(m)
}

// put adds a token, in place of the one of its name.
func (t *Tokens) put(v *Token) {
	t.drop(v.Name)
	i, _ := t.place(v.Name)
	t.all = slices.Insert(t.all, i, v)
	t.byNumber[v.Number] = v
	if v.Issuer != "" {
		t.byBinding[v.Binding] = v
	}
	for _, s := range v.Secrets {
		t.byID[s.ID], t.bySum[s.Sum] = v, v
	}
	t.contentHash += v.hash()
}

// drop removes the token of a name, if there is one.
func (t *Tokens) drop(name string) {
	i, ok := t.place(name)
	if !ok {
		return
	}
	old := t.all[i]
	t.all = slices.Delete(t.all, i, i+1)
	delete(t.byNumber, old.Number)
	delete(t.byBinding, old.Binding)
	for _, s := range old.Secrets {
		delete(t.byID, s.ID)
		delete(t.bySum, s.Sum)
	}
	t.contentHash -= old.hash()
}

// remember adds a removed token. Beyond MaxTokens the oldest one is forgotten.
func (t *Tokens) remember(r *RemovedToken) {
	if len(t.removed) >= MaxTokens {
		t.forgetOldest()
	}
	t.removed = append(t.removed, r)
	for _, id := range r.IDs {
		t.removedID[id] = r
	}
	for _, sum := range r.Sums {
		t.removedSum[sum] = r
	}
	t.contentHash += r.hash()
}

func (t *Tokens) forgetOldest() {
	r := t.removed[0]
	t.removed = slices.Delete(t.removed, 0, 1)
	for _, id := range r.IDs {
		if t.removedID[id] == r {
			delete(t.removedID, id)
		}
	}
	for _, sum := range r.Sums {
		if t.removedSum[sum] == r {
			delete(t.removedSum, sum)
		}
	}
	t.contentHash -= r.hash()
}

// setDue finds out when a tick must look at the tokens.
func (t *Tokens) setDue() {
	t.due = 0
	soonest := func(at int64) {
		if at != 0 && (t.due == 0 || at < t.due) {
			t.due = at
		}
	}
	for _, v := range t.all {
		soonest(v.Expires)
		if v.Person != nil {
			soonest(v.Person.KeepUntil)
		}
		for _, s := range v.Secrets {
			soonest(s.Expires)
		}
	}
	if len(t.removed) > 0 {
		soonest(base.AddTime(t.removed[0].At, KeepRemovedToken))
	}
}
