package auth

import (
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/status"
)

// Besides rejections, the audit log records who has changed the cluster itself, and who has read
// the contents of tasks. Changes to tasks and queues are in the event log instead.

// auditName describes how a caller authenticated, for the audit log.
func (c *Caller) auditName() string {
	switch {
	case c == nil || c == anonymousCaller:
		return "plain text"
	case c.Token != nil:
		return "token " + c.Token.Name
	}
	return "cluster key"
}

// auditAddr returns the address from a caller's credentials, or else addr, the peer address of the
// call.
func (c *Caller) auditAddr(addr string) string {
	if c != nil && c.creds.Addr != nil {
		return c.creds.Addr.String()
	}
	return addr
}

// AuditChange logs that a caller has changed the cluster itself or, if err is not nil, has tried
// to. attrs describes the change as key-value pairs.
func (a *Authenticator) AuditChange(c *Caller, method, addr string, err error, attrs ...any) {
	log := a.cfg.Audit.With("method", method, "by", c.auditName(), "caller", c.auditAddr(addr)).With(attrs...)
	if err != nil {
		log.Warn("call failed", "err", errorMessage(err))
		return
	}
	log.Info("call carried out")
}

// AuditRead writes to the audit log that a caller has read payloads or results of a queue. It logs
// each combination of caller, IP address and queue once an hour.
func (a *Authenticator) AuditRead(c *Caller, addr, queue string) {
	ip := c.auditAddr(addr)
	if host, _, err := net.SplitHostPort(ip); err == nil {
		ip = host
	}
	if a.reads.shouldLog(readKey{c.auditName(), ip, queue}, time.Now()) {
		a.cfg.Audit.Info("payloads read", "queue", queue, "by", c.auditName(), "caller", ip)
	}
}

// AuditLogin logs that a caller has logged in, and so can make further requests without a token.
// Use AuditRejection for a failed login.
func (a *Authenticator) AuditLogin(c *Caller, addr string) {
	log := a.cfg.Audit
	if t := c.Token; t != nil && t.Person != nil {
		log = log.With("issuer", t.Issuer, "subject", t.Subject, "claims", t.Person.Claims)
	}
	log.Info("logged in", "by", c.auditName(), "caller", addr)
}

// errorMessage returns the message of an error as the caller sees it.
func errorMessage(err error) string {
	if s, ok := status.FromError(err); ok {
		return s.Message()
	}
	return err.Error()
}

// rejectedTokenName returns the name of the token that err rejects, or "" if it is unknown.
func rejectedTokenName(err error) string {
	if r, ok := errors.AsType[*Rejection](err); ok {
		return r.Token
	}
	return ""
}

const (
	// readAuditInterval is the minimum time between two audit log lines about reads of the same
	// queue by the same caller.
	readAuditInterval = time.Hour
	// maxTrackedReads limits the entries of a readTracker. At the limit the tracker discards all
	// its entries, so some reads are logged twice.
	maxTrackedReads = 10_000
)

type readKey struct{ callerName, ip, queue string }

// readTracker records when each read was last logged.
type readTracker struct {
	mu         sync.Mutex
	lastLogged map[readKey]time.Time
}

func (r *readTracker) shouldLog(key readKey, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, known := r.lastLogged[key]; known && now.Sub(at) < readAuditInterval {
		return false
	}
	if r.lastLogged == nil || len(r.lastLogged) >= maxTrackedReads {
		r.lastLogged = make(map[readKey]time.Time)
	}
	r.lastLogged[key] = now
	return true
}
