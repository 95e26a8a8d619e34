package auth

import (
	"errors"
	"log/slog"
	"sync"
	"time"
)

// maxLines is how many refusals are logged within a second; of the others there is a count.
const maxLines = 10

// refusals logs who was refused, and does not let strangers fill the log.
type refusals struct {
	log *slog.Logger

	mu     sync.Mutex
	timer  *time.Timer // ends the second; nil: none has begun
	lines  int
	more   int
	closed bool
}

// AuditRejection logs that a call was refused, unless this master only could not check its token yet, or the call
// has merely outlasted a valid JWT.
func (a *Authenticator) AuditRejection(method, addr string, err error) {
	if errors.Is(err, errCatchingUp) || errors.Is(err, errAwaitsRestore) || errors.Is(err, errJWTOutlived) || !a.refused.line() {
		return
	}
	log := a.cfg.Audit
	if name := tokenOf(err); name != "" {
		log = log.With("token", name)
	}
	log.Warn("call refused", "method", method, "caller", addr, "err", textOf(err))
}

// line reports whether there is a line left in this second.
func (r *refusals) line() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	if r.timer == nil {
		r.lines, r.more = 0, 0
		r.timer = time.AfterFunc(time.Second, r.over)
	}
	if r.lines < maxLines {
		r.lines++
		return true
	}
	r.more++
	return false
}

// over ends a second.
func (r *refusals) over() {
	r.mu.Lock()
	more := r.more
	r.timer = nil
	r.mu.Unlock()
	if more > 0 {
		r.log.Warn("more calls refused", "count", more)
	}
}

func (r *refusals) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.timer != nil {
		r.timer.Stop()
	}
}
