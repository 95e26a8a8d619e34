package auth

import (
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/status"
)

// What the audit log has, besides refusals: who has changed the cluster itself, and who has read
// what tasks carry. Changes of tasks and queues are events.

// auditName says as whom a caller was let in.
func (c *Caller) auditName() string {
	switch {
	case c == nil || c == anonymousCaller:
		return "plain text"
	case c.Token != nil:
		return "token " + c.Token.Name
	}
	return "cluster key"
}

// auditAddr returns where a caller is; addr is where the call says that it comes from.
func (c *Caller) auditAddr(addr string) string {
	if c != nil && c.creds.Addr != nil {
		return c.creds.Addr.String()
	}
	return addr
}

// AuditChange logs that a caller has changed the cluster itself, or has tried to: about is what, in pairs for
// the log.
func (a *Authenticator) AuditChange(c *Caller, method, addr string, err error, attrs ...any) {
	log := a.cfg.Audit.With("method", method, "by", c.auditName(), "caller", c.auditAddr(addr)).With(attrs...)
	if err != nil {
		log.Warn("call failed", "err", errorMessage(err))
		return
	}
	log.Info("call carried out")
}

// AuditRead logs that a caller has read payloads or results of a queue, once an hour.
func (a *Authenticator) AuditRead(c *Caller, addr, queue string) {
	ip := c.auditAddr(addr)
	if host, _, err := net.SplitHostPort(ip); err == nil {
		ip = host
	}
	if a.reads.shouldLog(readKey{c.auditName(), ip, queue}, time.Now()) {
		a.cfg.Audit.Info("payloads read", "queue", queue, "by", c.auditName(), "caller", ip)
	}
}

// AuditLogin logs that somebody has logged in and may come back without a token. Refused is for who has
// tried.
func (a *Authenticator) AuditLogin(c *Caller, addr string) {
	log := a.cfg.Audit
	if t := c.Token; t != nil && t.Person != nil {
		log = log.With("issuer", t.Issuer, "subject", t.Subject, "claims", t.Person.Claims)
	}
	log.Info("logged in", "by", c.auditName(), "caller", addr)
}

// errorMessage returns what a caller is told.
func errorMessage(err error) string {
	if s, ok := status.FromError(err); ok {
		return s.Message()
	}
	return err.Error()
}

// rejectedTokenName returns the name of the token that was refused, "" if that is not known.
func rejectedTokenName(err error) string {
	if r, ok := errors.AsType[*Rejection](err); ok {
		return r.Token
	}
	return ""
}

const (
	// readAuditInterval is how often it is logged that somebody reads.
	readAuditInterval = time.Hour
	// maxTrackedReads bounds the memory of who reads; beyond it some are logged twice.
	maxTrackedReads = 10_000
)

type readKey struct{ by, ip, queue string }

// readTracker remembers what was logged within the last hour.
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
