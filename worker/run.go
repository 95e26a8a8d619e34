package worker

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	settleLimit = 5 * time.Second  // for the last outcomes, at least
	leaveLimit  = 2 * time.Second  // for the goodbye
	inUseLimit  = 15 * time.Second // for a process with the same id to be found dead
)

// worker is one Run.
type worker struct {
	cfg    Config
	log    *slog.Logger
	boot   string
	host   string
	follow *leaderconn.Tracker
	blobs  blobStore
	party  *trust.Credentials // nil: plain text
	table  *table
	tracer trace.Tracer // nil: no spans
	home   *home        // nil: there is no map of clusters
	shares *shares      // of the slots; nil: they are all this cluster's

	kept     keptSet
	reruns   postponedReruns
	handlers handlerReporter
	running  runningSteps

	leave    chan struct{} // closed: send the goodbye
	done     chan struct{} // closed: there are no more tasks
	doneOnce sync.Once
	open     atomic.Bool // a stream is attached, or about to be
	left     atomic.Bool // the goodbye was sent
	reached  func() bool // push: a leader is likely to call soon

	reserving sync.Mutex // keeps concurrent calls of ReserveResult from counting the same room
}

// Run executes tasks until ctx is done, and then shuts down gracefully. It stops fetching tasks,
// gives handlers up to DrainTimeout to finish, and cancels the rest. It releases unfinished tasks
// without using an attempt, closes its session and returns nil. While no master is reachable,
// handlers keep running and their results are delivered later.
//
// With Config.Clusters, Run serves every cluster that has one of the queues.
//
// Run returns an error if the configuration is invalid, or if something other than a master has
// answered at every address since the start. It also returns an error if authentication fails
// (client.ErrNotTrusted), if the token lacks or loses the work role on one of the queues
// (client.ErrNotAllowed), if another process has the worker's id (reason.WorkerIDInUse) or has
// taken it over (reason.BootReplaced), or if the masters reject the worker for another permanent
// reason. An expired JWT is not permanent: the worker logs it and keeps retrying.
func Run(ctx context.Context, cfg Config) error {
	var random [16]byte
	rand.Read(random[:])
	boot := hex.EncodeToString(random[:])
	if err := cfg.complete(boot); err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	cfg.warnOfUnservedQueues()
	if cfg.Clusters != "" {
		return runClusters(ctx, cfg, boot)
	}
	w := &worker{cfg: cfg, boot: boot}
	return w.run(ctx)
}

// run is Run for one cluster.
func (w *worker) run(ctx context.Context) error {
	cfg := &w.cfg
	proof := leaderconn.CredentialSource{Token: cfg.Token, TokenFile: cfg.TokenFile, ClusterKeyFile: cfg.ClusterKeyFile}
	if cfg.Push == nil { // without a CA file a JWT is rejected, also one that appears in the token file later
		proof.CAFile = cfg.CAFile
	}
	party, err := proof.LoadCredentials("worker:" + cfg.ID)
	if cfg.Push != nil && errors.Is(err, trust.ErrNoCA) {
		err = errors.New("a push worker cannot authenticate with a JWT: create a token without --issuer, or run a pull worker")
	}
	if err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	f, err := leaderconn.New(leaderconn.Config{Masters: cfg.Masters, Credentials: party, CAFile: cfg.CAFile, AwaitJWT: true, Dial: cfg.DialOptions, Logger: cfg.Logger})
	if err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	defer f.Close()
	w.log, w.follow, w.party, w.blobs = cfg.Logger, f, party, blobcall.New(f)
	w.leave, w.done = make(chan struct{}), make(chan struct{})
	w.host, _ = os.Hostname() // only shown to operators
	if p := cfg.TracerProvider; p != nil {
		w.tracer = p.Tracer(tracing.Scope)
	}
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	steps := &recorder{w: w, life: life, masters: f}
	w.table = newTable(context.WithValue(life, recorderKey{}, steps), cfg.ID, cfg.Slots, w.execute)
	awaitUploads := w.table.output.startUploads(life, w.writeOutput)
	w.kept.maxCount, w.kept.maxBytes = max(cfg.MaxKept, 0), max(cfg.MaxKeptBytes, 0)
	w.handlers = handlerReporter{w: w, news: make(chan struct{}, 1)}
	steps.sending.Go(func() { w.handlers.run(life) })
	defer func() {
		stop()
		steps.sending.Wait()
		awaitUploads()
	}()
	w.table.log, w.table.cluster = cfg.Logger, w.home.name()
	defer w.table.lease.stop()
	if w.shares != nil {
		w.shares.join(w.table)
	}

	hold := w.streams
	if cfg.Push != nil {
		w.table.called, w.table.output.streamless = true, true
		hold = w.serve
	}
	streams := make(chan error, 1)
	connected, disconnected := context.WithCancel(context.Background())
	go func() {
		defer disconnected()
		streams <- hold(life)
	}()
	select {
	case <-ctx.Done():
		w.log.Info("draining", "worker", cfg.ID)
	case <-w.done:
		w.log.Info("no more tasks", "worker", cfg.ID)
	case err := <-streams:
		w.kept.close()
		w.table.cancelAll(ErrLost)
		w.table.close(w.within(context.Background(), cfg.StopGrace, w.table.inactive))
		return err
	}
	idle := w.finish(connected)
	if idle {
		w.settleKept(life)
	}
	w.table.leave(w.leave)
	err = w.awaitGoodbye(streams, stop)
	w.table.close(idle)
	return err
}

// finish lets the handlers end and offers what they leave while connected lasts. It
// reports whether all have returned.
func (w *worker) finish(connected context.Context) (idle bool) {
	end := time.Now().Add(w.cfg.DrainTimeout)
	w.table.drain()
	w.kept.close()
	w.within(context.Background(), w.cfg.DrainTimeout, w.table.onlyStuck)
	w.table.cancelAll(ErrDraining)
	idle = w.within(context.Background(), w.cfg.StopGrace, w.table.inactive)
	if n := w.table.releaseAll(); n > 0 {
		w.log.Warn("handlers did not finish in time: their tasks are requeued", "worker", w.cfg.ID, "tasks", n)
	}
	if !w.within(connected, max(settleLimit, time.Until(end)), w.table.settled) {
		n, _ := w.table.summary()
		w.log.Warn("no master confirmed the last reports", "worker", w.cfg.ID, "tasks", n)
	}
	return idle
}

// settleKept lets discarded handlers unwind, and reports them.
func (w *worker) settleKept(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	w.kept.wait(ctx)
	w.handlers.flush(ctx)
}

// awaitGoodbye waits until the goodbye has been sent, if there is a stream for it.
func (w *worker) awaitGoodbye(streams <-chan error, stop context.CancelFunc) error {
	if w.open.Load() || w.reached != nil && w.reached() {
		timer := time.NewTimer(leaveLimit)
		defer timer.Stop()
		select {
		case err := <-streams:
			return err
		case <-timer.C:
		}
	}
	stop()
	return <-streams
}

// within waits for cond at most d, while ctx lasts.
func (w *worker) within(ctx context.Context, d time.Duration, cond func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return w.table.wait(ctx, cond)
}

func (w *worker) noMore() { w.doneOnce.Do(func() { close(w.done) }) }

// streams holds one stream after another until ctx ends, the goodbye was sent, or
// the masters refuse the worker for good.
func (w *worker) streams(ctx context.Context) error {
	var p leaderconn.Backoff
	var refused time.Time // since when the id is in use elsewhere
	shutOut := false      // the cluster was locked, and this worker has no key
	for {
		err := w.follow.Do(ctx, w.stream)
		level := slog.LevelWarn
		switch {
		case ctx.Err() != nil || w.left.Load():
			return nil
		case err == nil:
			p.Reset()
			refused, shutOut = time.Time{}, false
			continue
		case leaderconn.Reason(err) == reason.WorkerIDInUse:
			if refused.IsZero() {
				refused = time.Now()
			} else {
				level = slog.LevelDebug // it was logged once
			}
			if time.Since(refused) < inUseLimit {
				break
			}
			fallthrough
		case final(err), leaderconn.Reason(err) == reason.TLSOnly && w.follow.Position().Cluster == "":
			return fmt.Errorf("attach worker %s: %w", w.cfg.ID, leaderconn.WrapAuthError(err))
		case leaderconn.Reason(err) == reason.TLSOnly:
			if shutOut {
				level = slog.LevelDebug
			}
			shutOut = true // it may be unlocked again
		}
		w.log.Log(ctx, level, "stream refused, trying again", "worker", w.cfg.ID, "err", err)
		p.Wait(ctx, nil)
	}
}

// final reports whether err will be the answer to every further attach.
func final(err error) bool {
	if errors.Is(err, leaderconn.ErrNoMaster) || errors.Is(err, leaderconn.ErrNotTrusted) {
		return true
	}
	why := leaderconn.Reason(err)
	switch why {
	case reason.BootReplaced, reason.InvalidField, reason.WorkerIDInUse:
		return true
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		return why != reason.TLSOnly
	case codes.Unimplemented, codes.InvalidArgument:
		return why == ""
	}
	return false
}
