package app

import (
	"io"
	"log"
	"log/slog"
	"time"

	"github.com/lmittmann/tint"
	"google.golang.org/grpc/grpclog"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/logqueue"
)

// logger returns a logger for stderr, configured by --log-level and --log-format.
func (a *App) logger() *slog.Logger { return a.loggerTo(a.Err) }

// ServiceLogger returns the logger of a master or worker, which must keep running even if the
// reader of its log stalls or exits. It puts a queue in front of stderr, so that later writes to
// a.Err never block.
func (a *App) ServiceLogger() *slog.Logger {
	SurviveBrokenPipe()
	a.LogQueue = logqueue.New(a.Err)
	logger := a.loggerTo(a.LogQueue)
	a.LogQueue.ReportTo(logger)
	a.Err = a.LogQueue
	if a.Process { // redirect the global loggers that libraries use
		log.SetOutput(a.LogQueue)
		if a.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
			grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, a.LogQueue))
		}
	}
	return logger
}

// Finish reports the error of a command, flushes the log, and returns the exit code.
func (a *App) Finish(err error) int {
	code := a.Report(err)
	if a.IsSupervised() {
		code = exit.SupervisedStatus(err, code)
	}
	if a.LogQueue != nil {
		a.LogQueue.Flush()
	}
	return code
}

// loggerTo returns a logger that writes to w in the format for stderr.
func (a *App) loggerTo(w io.Writer) *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(a.Config.logLevel)); err != nil {
		level = slog.LevelInfo // the setting has already been validated
	}
	if a.Config.logFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level}))
	}
	o := &tint.Options{Level: level, NoColor: !a.UseColor(a.Err), TimeFormat: time.StampMilli}
	if !IsTerminal(a.Err) {
		o.TimeFormat = "2006-01-02T15:04:05.000Z07:00"
	}
	return slog.New(tint.NewTextHandler(w, o))
}
