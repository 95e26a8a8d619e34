package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// CodeTTL is how long a code or a ticket stays valid.
	CodeTTL = 5 * time.Minute
	// maxCodesPerToken limits the unused one-time login codes of one token. A further code replaces
	// the oldest.
	maxCodesPerToken = 8
	// maxUsedLoginTickets limits how many used tickets are remembered until they expire. A ticket
	// lets a browser continue its session at another master, once.
	maxUsedLoginTickets = 4096

	codeAlphabet = "abcdefghijkmnpqrstuvwxyz23456789" // without easily confused characters
	codeLength   = 12                                 // 60 bits

	ticketPurpose = "ticket 1"
)

// Logins logs browsers in. A user enters a one-time code instead of a token, because a page that
// only pretends to be a master's could keep a token.
//
// A code is stored on one master at a time. A ticket lets an open page log in to another master if
// its own master fails. Any master can create a ticket without contacting the master that it is
// for.
type Logins struct {
	auth       *Authenticator
	master     string
	peers      Peers
	fetchSlots chan struct{} // a semaphore that limits concurrent fetches

	mu          sync.Mutex
	codes       map[[sha256.Size]byte]pendingLogin
	usedTickets map[[sha256.Size]byte]time.Time // the expiry time of each used ticket
}

// pendingLogin is a one-time login code that has not been used yet. It holds the session that the
// code grants, and the code's expiry.
type pendingLogin struct {
	session
	expiry time.Time
}

// NewLogins returns the Logins of the named master, and registers its service for the other
// masters.
func NewLogins(c *Authenticator, master string, peers Peers) *Logins {
	l := &Logins{
		auth: c, master: master, peers: peers, fetchSlots: make(chan struct{}, maxFetches),
		codes: make(map[[sha256.Size]byte]pendingLogin), usedTickets: make(map[[sha256.Size]byte]time.Time),
	}
	peers.HandleCalls(codeService, l.serveFetch)
	return l
}

var (
	errLoginNotNeeded = &Rejection{Reason: reason.NoTokens, Message: "the masters have no cluster key, so no login is needed"}
	errBadCode        = &Rejection{Reason: reason.TokenRefused, Message: "unknown login code: it was already used, is more than five minutes old, or is from a master that cannot be reached. Get a new code with taskraft ui --code"}
	errWorkloadLogin  = &Rejection{Reason: reason.NoRight, Message: "a JWT cannot be exchanged for a browser session, which would outlast it: use taskraft ui without --code"}
	errTooManyLogins  = &Rejection{Reason: reason.TokenRefused, Message: "too many browser sessions from other masters: log in with a code from taskraft ui --code"}
)

// Code returns a one-time code with which a browser can log in as c.
func (l *Logins) Code(c *Caller) (string, error) {
	if l.auth.cfg.Negotiator == nil {
		return "", errLoginNotNeeded
	}
	if c == nil || c.IsAnonymous() {
		return "", errNoCredentials
	}
	if !c.jwtExpiry.IsZero() {
		return "", errWorkloadLogin
	}
	code, now := newCode(), time.Now()
	w := pendingLogin{l.sessionFor(c), now.Add(CodeTTL)}
	l.mu.Lock()
	defer l.mu.Unlock()
	var oldest [sha256.Size]byte
	numForToken := 0
	for sum, other := range l.codes {
		switch {
		case now.After(other.expiry):
			delete(l.codes, sum)
		case other.token == w.token:
			numForToken++
			if numForToken == 1 || other.expiry.Before(l.codes[oldest].expiry) {
				oldest = sum
			}
		}
	}
	if numForToken >= maxCodesPerToken {
		delete(l.codes, oldest)
	}
	l.codes[sha256.Sum256([]byte(normalizeCode(code)))] = w
	return code, nil
}

// sessionFor returns the session that a caller may give to a browser. A caller that is itself
// logged in through a session passes on that session, and so cannot extend it.
func (l *Logins) sessionFor(c *Caller) session {
	if c.HasBrowserSession() {
		if s, err := decryptSession(l.auth.cfg.Negotiator.Credentials, sessionPurpose, c.creds.Session); err == nil {
			return s
		}
	}
	s := newSession(c, time.Now().Add(sessionTTL))
	rand.Read(s.id[:])
	return s
}

// newCode generates a random code, in groups of four characters that are easy to read out.
func newCode() string {
	b := make([]byte, codeLength)
	rand.Read(b)
	var out strings.Builder
	for i, x := range b {
		if i > 0 && i%4 == 0 {
			out.WriteByte('-')
		}
		out.WriteByte(codeAlphabet[int(x)%len(codeAlphabet)])
	}
	return out.String()
}

// normalizeCode removes dashes and whitespace from a code, and converts it to lower case.
func normalizeCode(s string) string {
	return strings.ToLower(strings.Map(func(r rune) rune {
		if r == '-' || r == ' ' || r == '\t' || r == '\n' {
			return -1
		}
		return r
	}, s))
}

// Ticket returns a one-time ticket with which the caller's browser can continue its session at the
// named master. It returns "" if the caller has no browser session.
func (l *Logins) Ticket(c *Caller, master string) string {
	if c == nil || !c.HasBrowserSession() {
		return ""
	}
	b := binary.BigEndian.AppendUint64(l.sessionFor(c).append(nil), uint64(time.Now().Add(CodeTTL).Unix()))
	ticket, err := l.auth.cfg.Negotiator.Encrypt(ticketPurpose, append(b, master...))
	// Without a ticket, the dashboard asks the user for a login code.
	if err != nil {
		return ""
	}
	return ticket
}

// LogIn redeems a code or a ticket from a browser at the address from. It returns the session
// cookie, the caller that the browser has become, and the session's expiry. Errors are *Rejection.
func (l *Logins) LogIn(ctx context.Context, code string, from net.Addr) (cookie string, c *Caller, end time.Time, err error) {
	if l.auth.cfg.Negotiator == nil {
		return "", nil, end, errLoginNotNeeded
	}
	l.fetchCode(ctx, code)
	s, putBack, err := l.redeem(code)
	if err != nil {
		return "", nil, end, err
	}
	cookie, c, err = l.openSession(s, from)
	if IsTemporary(err) {
		// Make the login code or ticket usable again, so that the browser can retry once this
		// master has caught up.
		putBack()
	}
	return cookie, c, s.expiry, err
}

// SignIn opens a browser session, which lasts until end, for a user who has completed single
// sign-on. secret is the id of the token secret that the sign-on created. It returns the session
// cookie, and the caller that the browser has become.
func (l *Logins) SignIn(secret trust.Pin, end time.Time, from net.Addr) (cookie string, c *Caller, err error) {
	return l.openSession(session{token: secret, expiry: end}, from)
}

func (l *Logins) openSession(s session, from net.Addr) (cookie string, c *Caller, err error) {
	if cookie, err = s.encrypt(l.auth.cfg.Negotiator.Credentials, sessionPurpose); err != nil {
		return "", nil, err
	}
	c, err = l.auth.Verify(CallCredentials{Secure: true, Session: cookie, Addr: from}, catchUpTimeout)
	return cookie, c, err
}

// redeem consumes a code or a ticket, and returns its session. Calling putBack makes it usable
// again.
func (l *Logins) redeem(code string) (s session, putBack func(), err error) {
	sum, now := sha256.Sum256([]byte(normalizeCode(code))), time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if w, known := l.codes[sum]; known {
		delete(l.codes, sum)
		if now.Before(w.expiry) {
			return w.session, l.wrapWithLock(func() { l.codes[sum] = w }), nil
		}
	}
	b, err := l.auth.cfg.Negotiator.Decrypt(ticketPurpose, code)
	s, rest, ok := parseSession(b)
	if err != nil || !ok || len(rest) < 8 || string(rest[8:]) != l.master {
		return session{}, nil, errBadCode
	}
	until := time.Unix(int64(binary.BigEndian.Uint64(rest)), 0)
	for old, end := range l.usedTickets {
		if now.After(end) {
			delete(l.usedTickets, old)
		}
	}
	sum = sha256.Sum256([]byte(code))
	switch _, used := l.usedTickets[sum]; {
	case used || now.After(until):
		return session{}, nil, errBadCode
	case len(l.usedTickets) >= maxUsedLoginTickets:
		return session{}, nil, errTooManyLogins
	}
	l.usedTickets[sum] = until
	return s, l.wrapWithLock(func() { delete(l.usedTickets, sum) }), nil
}

// wrapWithLock returns a function that calls f with mu held.
func (l *Logins) wrapWithLock(f func()) func() {
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		f()
	}
}
