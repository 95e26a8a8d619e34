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

// by says as whom a caller was let in.
func (c *Caller) by() string {
	switch {
	case c == nil || c == stranger:
		return "plain text"
	case c.Token != nil:
		return "token " + c.Token.Name
	}
	return "cluster key"
}

// at returns where a caller is; addr is where the call says that it comes from.
func (c *Caller) at(addr string) string {
	if c != nil && c.shown.Addr != nil {
		return c.shown.Addr.String()
	}
	return addr
}

// AuditChange logs that a caller has changed the cluster itself, or has tried to: about is what, in pairs for
// the log.
func (a *Authenticator) AuditChange(c *Caller, method, addr string, err error, about ...any) {
	log := a.cfg.Audit.With("method", method, "by", c.by(), "caller", c.at(addr)).With(about...)
	if err != nil {
		log.Warn("call failed", "err", textOf(err))
		return
	}
	log.Info("call carried out")
}

// AuditRead logs that a caller has read payloads or results of a queue, once an hour.
func (a *Authenticator) AuditRead(c *Caller, addr, queue string) {
	ip := c.at(addr)
	if host, _, err := net.SplitHostPort(ip); err == nil {
		ip = host
	}
	if a.reads.first(read{c.by(), ip, queue}, time.Now()) {
		a.cfg.Audit.Info("payloads read", "queue", queue, "by", c.by(), "caller", ip)
	}
}

// AuditLogin logs that somebody has logged in and may come back without a token. Refused is for who has
// tried.
func (a *Authenticator) AuditLogin(c *Caller, addr string) {
	log := a.cfg.Audit
	if t := c.Token; t != nil && t.Person != nil {
		log = log.With("issuer", t.Issuer, "subject", t.Subject, "claims", t.Person.Claims)
	}
	log.Info("logged in", "by", c.by(), "caller", addr)
}

// textOf returns what a caller is told.
func textOf(err error) string {
	if s, ok := status.FromError(err); ok {
		return s.Message()
	}
	return err.Error()
}

// tokenOf returns the name of the token that was refused, "" if that is not known.
func tokenOf(err error) string {
	if r, ok := errors.AsType[*Rejection](err); ok {
		return r.Token
	}
	return ""
}

const (
	// readsEvery is how often it is logged that somebody reads.
	readsEvery = time.Hour
	// maxReads bounds the memory of who reads; beyond it some are logged twice.
	maxReads = 10_000
)

type read struct{ by, ip, queue string }

// reads remembers what was logged within the last hour.
type reads struct {
	mu   sync.Mutex
	last map[read]time.Time
}

func (r *reads) first(x read, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, known := r.last[x]; known && now.Sub(at) < readsEvery {
		return false
	}
	if r.last == nil || len(r.last) >= maxReads {
		r.last = make(map[read]time.Time)
	}
	r.last[x] = now
	return true
}
