package raftlogger

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"regexp"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Logger is an hclog.Logger that writes to slog. Raft logs transient conditions, such as an
// unresponsive peer, as errors, and repeats them many times per second. Logger turns Raft's errors
// into warnings, and logs each message at most once per minRepeatInterval. Everything else becomes
// debug output, except for plainMessages, because the node itself logs each change of leader in one
// line.
type Logger struct {
	hclog.Logger // a null logger, for the methods that Raft never calls
	log          *slog.Logger
	limiter      *rateLimiter
}

// rateLimiter stores when each message was last logged.
type rateLimiter struct {
	mu   sync.Mutex
	last map[string]time.Time
}

const minRepeatInterval = 10 * time.Second

// expectedErrors are the messages that Raft logs whenever a peer's process exits. They become debug
// output.
var expectedErrors = map[string]bool{
	"failed to decode incoming command": true,
	"failed to flush response":          true,
}

// plainMessages replaces the messages that operators see in ordinary incidents. Raft's own texts
// name its RPCs, and some run on into the first attribute, which is not the peer in our logs. These
// messages are always warnings.
var plainMessages = map[string]string{
	"failed to heartbeat to":                           "failed to send heartbeat to follower",
	"failed to appendEntries to":                       "failed to replicate log to follower",
	"failed to pipeline appendEntries":                 "failed to replicate log to follower",
	"failed to start pipeline replication to":          "failed to replicate log to follower",
	"failed to send snapshot to":                       "failed to send snapshot to follower",
	"failed to make requestVote RPC":                   "failed to request vote from peer",
	"failed to contact quorum of nodes, stepping down": "lost contact with the quorum: stepping down as leader",
}

// codecPrefix matches the text that Raft's codec puts before a network error, and captures the
// start of that error. The prefix suggests corrupt data when a peer is merely down.
var codecPrefix = regexp.MustCompile(`^msgpack (?:de|en)code error(?: \[pos \d+\])?: ((?:read|write) tcp |EOF|unexpected EOF)`)

// New returns a Logger that writes to l.
func New(l *slog.Logger) *Logger {
	return &Logger{
		Logger:  hclog.NewNullLogger(),
		log:     l.With(slog.String("part", "raft")),
		limiter: &rateLimiter{last: map[string]time.Time{}},
	}
}

// allow reports whether a message may be logged again, and if so, records the time.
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
	if plain, ok := plainMessages[msg]; ok {
		msg = plain
		slogLevel = slog.LevelWarn
	}
	ctx := context.Background()
	if !l.log.Enabled(ctx, slogLevel) || (slogLevel > slog.LevelDebug && !l.limiter.allow(msg)) {
		return
	}
	l.log.Log(ctx, slogLevel, msg, toSlogArgs(args)...)
}

// toSlogArgs converts hclog.Format values to strings, removes codecPrefix from network errors, and
// drops a final key that has no value.
func toSlogArgs(args []any) []any {
	out := make([]any, 0, len(args))
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			a = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		if err, ok := a.(error); ok {
			a = codecPrefix.ReplaceAllString(err.Error(), "$1")
		}
		if i%2 == 0 && i == len(args)-1 {
			break
		}
		out = append(out, a)
	}
	return out
}

// Trace implements hclog.Logger.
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

// Named implements hclog.Logger. It ignores the name, because the "part" attribute is sufficient.
func (l *Logger) Named(string) hclog.Logger { return l }

// ResetNamed implements hclog.Logger.
func (l *Logger) ResetNamed(string) hclog.Logger { return l }

// StandardLogger implements hclog.Logger.
func (l *Logger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.log.Handler(), slog.LevelDebug)
}
