package auth

import (
	"errors"
	"log/slog"
	"sync"
	"time"
)

// maxLinesPerSecond is how many refusals are logged within a second; of the others there is a count.
const maxLinesPerSecond = 10

// logLimiter logs who was refused, and does not let strangers fill the log.
type logLimiter struct {
	log *slog.Logger

	mu         sync.Mutex
	timer      *time.Timer // ends the second; nil: none has begun
	lines      int
	suppressed int
	closed     bool
}

// AuditRejection logs that a call was refused, unless this master only could not check its token yet, or the call
// has merely outlasted a valid JWT.
func (a *Authenticator) AuditRejection(method, addr string, err error) {
	if errors.Is(err, errCatchingUp) || errors.Is(err, errAwaitsRestore) || errors.Is(err, errJWTOutlived) || !a.rejections.allow() {
		return
	}
	log := a.cfg.Audit
	if name := rejectedTokenName(err); name != "" {
		log = log.With("token", name)
	}
	log.Warn("call refused", "method", method, "caller", addr, "err", errorMessage(err))
}

// allow reports whether there is a line left in this second.
func (l *logLimiter) allow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	if l.timer == nil {
		l.lines, l.suppressed = 0, 0
		l.timer = time.AfterFunc(time.Second, l.endWindow)
	}
	if l.lines < maxLinesPerSecond {
		l.lines++
		return true
	}
	l.suppressed++
	return false
}

// endWindow ends a second.
func (l *logLimiter) endWindow() {
	l.mu.Lock()
	more := l.suppressed
	l.timer = nil
	l.mu.Unlock()
	if more > 0 {
		l.log.Warn("more calls refused", "count", more)
	}
}

func (l *logLimiter) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.timer != nil {
		l.timer.Stop()
	}
}
