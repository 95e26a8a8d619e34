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
	// CodeTTL is how long a code or a ticket waits for its use.
	CodeTTL = 5 * time.Minute
	// maxCodes is how many codes of one token wait at a time. A further one ends the oldest.
	maxCodes = 8
	// maxUsed is how many tickets are remembered as used.
	maxUsed = 4096

	codeLetters = "abcdefghijkmnpqrstuvwxyz23456789" // none looks like another
	codeSize    = 12                                 // 60 bits

	forTicket = "ticket 1"
)

// Logins lets browsers in. People give them a code in place of a token, which a page that only
// pretends to be a master's could keep.
//
// A code is on one master at a time. A ticket is what an open page has for another master, should
// its own be lost: any master can make one without asking the other.
type Logins struct {
	callers *Authenticator
	master  string
	peers   Peers
	fetches chan struct{} // a semaphore

	mu    sync.Mutex
	codes map[[sha256.Size]byte]waiting
	used  map[[sha256.Size]byte]time.Time // tickets, until when they would be good
}

// waiting is what a code stands for.
type waiting struct {
	session
	until time.Time
}

// NewLogins returns the logins of a master.
func NewLogins(c *Authenticator, master string, peers Peers) *Logins {
	l := &Logins{
		callers: c, master: master, peers: peers, fetches: make(chan struct{}, maxFetches),
		codes: make(map[[sha256.Size]byte]waiting), used: make(map[[sha256.Size]byte]time.Time),
	}
	peers.HandleCalls(codeService, l.handOver)
	return l
}

var (
	errNoLogins      = &Rejection{Reason: reason.NoTokens, Message: "the masters have no cluster key, so no login is needed"}
	errBadCode       = &Rejection{Reason: reason.TokenRefused, Message: "unknown login code: it was already used, is more than five minutes old, or is from a master that cannot be reached. Get a new code with taskraft ui --code"}
	errWorkloadLogin = &Rejection{Reason: reason.NoRight, Message: "a JWT cannot be exchanged for a browser session, which would outlast it: use taskraft ui without --code"}
	errManyLogins    = &Rejection{Reason: reason.TokenRefused, Message: "too many browser sessions from other masters: log in with a code from taskraft ui --code"}
)

// Code returns a code by which a browser becomes the caller, once.
func (l *Logins) Code(c *Caller) (string, error) {
	if l.callers.cfg.Negotiator == nil {
		return "", errNoLogins
	}
	if c == nil || c.IsAnonymous() {
		return "", errNobody
	}
	if !c.jwtUntil.IsZero() {
		return "", errWorkloadLogin
	}
	code, now := newCode(), time.Now()
	w := waiting{l.of(c), now.Add(CodeTTL)}
	l.mu.Lock()
	defer l.mu.Unlock()
	var oldest [sha256.Size]byte
	same := 0
	for sum, other := range l.codes {
		switch {
		case now.After(other.until):
			delete(l.codes, sum)
		case other.token == w.token:
			if same++; same == 1 || other.until.Before(l.codes[oldest].until) {
				oldest = sum
			}
		}
	}
	if same >= maxCodes {
		delete(l.codes, oldest)
	}
	l.codes[sha256.Sum256([]byte(plainCode(code)))] = w
	return code, nil
}

// of returns the session that a caller may give to a browser. Who has one gets no longer one.
func (l *Logins) of(c *Caller) session {
	if c.HasBrowserSession() {
		if s, err := decryptSession(l.callers.cfg.Negotiator.Credentials, forBrowser, c.shown.Session); err == nil {
			return s
		}
	}
	return sessionOf(c, time.Now().Add(sessionLife))
}

// newCode draws a code, in groups that people can read out.
func newCode() string {
	b := make([]byte, codeSize)
	rand.Read(b)
	var out strings.Builder
	for i, x := range b {
		if i > 0 && i%4 == 0 {
			out.WriteByte('-')
		}
		out.WriteByte(codeLetters[int(x)%len(codeLetters)])
	}
	return out.String()
}

// plainCode is a code without what people add to it or leave out.
func plainCode(s string) string {
	return strings.ToLower(strings.Map(func(r rune) rune {
		if r == '-' || r == ' ' || r == '\t' || r == '\n' {
			return -1
		}
		return r
	}, s))
}

// Ticket returns by what a logged-in caller's browser goes on at another master, once; "" if the
// caller is none.
func (l *Logins) Ticket(c *Caller, master string) string {
	if c == nil || !c.HasBrowserSession() {
		return ""
	}
	b := binary.BigEndian.AppendUint64(l.of(c).append(nil), uint64(time.Now().Add(CodeTTL).Unix()))
	ticket, err := l.callers.cfg.Negotiator.Encrypt(forTicket, append(b, master...))
	if err != nil { // the page then asks for a code
		return ""
	}
	return ticket
}

// LogIn takes a code or a ticket from a browser at an address, and returns its session, who it is
// now and until when. Errors are *Refusal.
func (l *Logins) LogIn(ctx context.Context, code string, from net.Addr) (cookie string, c *Caller, end time.Time, err error) {
	if l.callers.cfg.Negotiator == nil {
		return "", nil, end, errNoLogins
	}
	l.fetch(ctx, code)
	s, putBack, err := l.take(code)
	if err != nil {
		return "", nil, end, err
	}
	cookie, c, err = l.open(s, from)
	if IsTemporary(err) {
		putBack() // the same code works once this master has caught up
	}
	return cookie, c, s.end, err
}

// SignIn is LogIn for the secret of a single sign-on.
func (l *Logins) SignIn(secret trust.Pin, end time.Time, from net.Addr) (cookie string, c *Caller, err error) {
	return l.open(session{token: secret, end: end}, from)
}

func (l *Logins) open(s session, from net.Addr) (cookie string, c *Caller, err error) {
	if cookie, err = s.encrypt(l.callers.cfg.Negotiator.Credentials, forBrowser); err != nil {
		return "", nil, err
	}
	c, err = l.callers.Verify(CallCredentials{Secure: true, Session: cookie, Addr: from}, catchUpWithin)
	return cookie, c, err
}

// take uses up a code or a ticket.
func (l *Logins) take(code string) (s session, putBack func(), err error) {
	sum, now := sha256.Sum256([]byte(plainCode(code))), time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if w, known := l.codes[sum]; known {
		delete(l.codes, sum)
		if now.Before(w.until) {
			return w.session, l.locked(func() { l.codes[sum] = w }), nil
		}
	}
	b, err := l.callers.cfg.Negotiator.Decrypt(forTicket, code)
	if err != nil || len(b) < sessionSize+8 || string(b[sessionSize+8:]) != l.master {
		return session{}, nil, errBadCode
	}
	until := time.Unix(int64(binary.BigEndian.Uint64(b[sessionSize:])), 0)
	for old, end := range l.used {
		if now.After(end) {
			delete(l.used, old)
		}
	}
	sum = sha256.Sum256([]byte(code))
	switch _, used := l.used[sum]; {
	case used || now.After(until):
		return session{}, nil, errBadCode
	case len(l.used) >= maxUsed:
		return session{}, nil, errManyLogins
	}
	l.used[sum] = until
	return parseSession(b[:sessionSize]), l.locked(func() { delete(l.used, sum) }), nil
}

// locked returns a function that calls f with mu held.
func (l *Logins) locked(f func()) func() {
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		f()
	}
}
