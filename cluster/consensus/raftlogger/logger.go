package raftlogger

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Logger hands Raft's own log to slog. Raft calls "error" what heals by itself
// (a peer that does not answer), and repeats it many times a second: its errors
// become warnings, each message at most once per quiet interval, and its account
// of elections becomes debug output, because the leader loop says it in one line.
type Logger struct {
	hclog.Logger // answers what Raft never asks
	log          *slog.Logger
	limiter      *rateLimiter
}

// rateLimiter remembers when a message was last let through.
type rateLimiter struct {
	mu   sync.Mutex
	last map[string]time.Time
}

const minRepeatInterval = 10 * time.Second

// expectedErrors are errors that belong to every end of a peer's process.
var expectedErrors = map[string]bool{
	"failed to decode incoming command": true,
	"failed to flush response":          true,
}

// New returns a Logger that writes to l.
func New(l *slog.Logger) *Logger {
	return &Logger{
		Logger:  hclog.NewNullLogger(),
		log:     l.With(slog.String("part", "raft")),
		limiter: &rateLimiter{last: map[string]time.Time{}},
	}
}

// allow reports whether a message may appear again.
func (q *rateLimiter) allow(msg string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	if now.Sub(q.last[msg]) < minRepeatInterval {
		return false
	}
	q.last[msg] = now
	return true
}

// Log implements hclog.Logger.
func (l *Logger) Log(level hclog.Level, msg string, args ...any) {
	slogLevel := slog.LevelDebug
	if level >= hclog.Error && !expectedErrors[msg] {
		slogLevel = slog.LevelWarn
	}
	ctx := context.Background()
	if !l.log.Enabled(ctx, slogLevel) || (slogLevel > slog.LevelDebug && !l.limiter.allow(msg)) {
		return
	}
	l.log.Log(ctx, slogLevel, msg, toSlogArgs(args)...)
}

// toSlogArgs turns hclog's formatted values into text and cuts an odd last key.
func toSlogArgs(args []any) []any {
	out := make([]any, 0, len(args))
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			a = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		if i%2 == 0 && i == len(args)-1 {
			break
		}
		out = append(out, a)
	}
	return out
}

// Trace and the others implement hclog.Logger.
func (l *Logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug implements hclog.Logger.
func (l *Logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info implements hclog.Logger.
func (l *Logger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn implements hclog.Logger.
func (l *Logger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error implements hclog.Logger.
func (l *Logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

// With implements hclog.Logger.
func (l *Logger) With(args ...any) hclog.Logger {
	return &Logger{Logger: l.Logger, log: l.log.With(toSlogArgs(args)...), limiter: l.limiter}
}

// Named implements hclog.Logger; the part attribute says enough.
func (l *Logger) Named(string) hclog.Logger { return l }

// ResetNamed implements hclog.Logger.
func (l *Logger) ResetNamed(string) hclog.Logger { return l }

// StandardLogger implements hclog.Logger.
func (l *Logger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.log.Handler(), slog.LevelDebug)
}
