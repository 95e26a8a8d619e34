package auth

import (
	"errors"
	"log/slog"
	"sync"
	"time"
)

// maxLinesPerSecond limits the rate of log lines about rejected calls. Rejections beyond that rate
// are only counted.
const maxLinesPerSecond = 10

// logLimiter limits the rate of log lines about rejections, so that unauthenticated clients cannot
// flood the log.
type logLimiter struct {
	log *slog.Logger

	mu         sync.Mutex
	timer      *time.Timer // ends the current one-second window; nil if none is open
	lines      int
	suppressed int
	closed     bool
}

// AuditRejection writes to the audit log that a call was rejected. It logs nothing if this master
// just could not check the token yet, or if the call merely outlasted a valid JWT.
func (a *Authenticator) AuditRejection(method, addr string, err error) {
	if errors.Is(err, errCatchingUp) || errors.Is(err, errAwaitsRestore) || errors.Is(err, errJWTExpiredDuringCall) || !a.rejectionLog.allow() {
		return
	}
	log := a.cfg.Audit
	if name := rejectedTokenName(err); name != "" {
		log = log.With("token", name)
	}
	log.Warn("call refused", "method", method, "caller", addr, "err", errorMessage(err))
}

// allow reports whether another line may be logged in the current window. If not, it counts the
// line as suppressed.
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

// endWindow closes the current window, and logs the number of suppressed lines.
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
