package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// probeTimeout bounds how long a client of Config.HealthAddr can take to send a request or to read
// the response, and how long its connection can be idle.
const probeTimeout = 10 * time.Second

// Health is the state of a worker at one moment, for liveness and readiness probes.
type Health struct {
	// Live is false while every slot is stuck, which calls for a restart of the process. It does
	// not depend on the masters.
	Live bool
	// Ready is true while the worker is attached to a leader and is not shutting down. A worker
	// that serves several clusters must be attached in all of them.
	Ready bool
	// Slots is the worker's concurrency. It is 0 until Run has started.
	Slots int
	// Stuck is the number of slots whose handlers have not returned a second after they were told
	// to stop.
	Stuck int
}

// Probe reports the health of a worker to an application that has its own HTTP server or its own
// checks. Set it as Config.Probe, in one call of Run at a time. The zero value is ready to use, and
// reports a worker that is live but not ready. A Probe is safe for concurrent use.
type Probe struct {
	mu           sync.Mutex
	slots        int
	workers      []*worker // one for each cluster
	shuttingDown bool
}

// Health returns the worker's current state. It makes no network call.
func (p *Probe) Health() Health {
	health, _ := p.inspect()
	return health
}

// ServeHTTP answers GET and HEAD requests for /livez and /readyz. The response has the status 200
// and the text "ok", or the status 503 and one line with the reason. Other paths get 404, so use
// http.StripPrefix to serve the probes below a prefix.
func (p *Probe) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	health, failure := p.inspect()
	switch r.URL.Path {
	case "/readyz":
	case "/livez":
		failure = ""
		if !health.Live {
			failure = fmt.Sprintf("all slots are stuck (%d of %d)", health.Stuck, health.Slots)
		}
	default:
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "use GET or HEAD", http.StatusMethodNotAllowed)
	case failure != "":
		http.Error(w, failure, http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, "ok")
	}
}

// inspect returns the worker's state, and the reason if the worker is not ready.
func (p *Probe) inspect() (health Health, notReady string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	health.Slots = p.slots
	attached := len(p.workers) > 0
	for _, w := range p.workers {
		health.Stuck += len(w.table.stuckFences())
		attached = attached && w.isAttached()
	}
	health.Live = health.Slots == 0 || health.Stuck < health.Slots
	switch {
	case p.shuttingDown:
		return health, "shutting down"
	case !attached:
		return health, "not attached to a leader"
	}
	health.Ready = true
	return health, ""
}

// reset makes the probe describe a new call of Run. Like addWorker and markShuttingDown, it does
// nothing on a nil Probe.
func (p *Probe) reset(slots int) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.slots = slots
	p.workers = nil
	p.shuttingDown = false
}

// addWorker includes w in the probe's reports. The caller must have set w.table and w.executor.
func (p *Probe) addWorker(w *worker) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.workers = append(p.workers, w)
}

func (p *Probe) markShuttingDown() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shuttingDown = true
}

// isAttached reports whether the worker is in contact with a leader. A push worker has no stream,
// so it counts as attached while a leader keeps calling it.
func (w *worker) isAttached() bool {
	if w.executor != nil {
		return w.executor.expectsCall()
	}
	return w.streamAttached.Load()
}

// serveHealth serves cfg.Probe at cfg.HealthAddr until stop is called. stop closes all connections
// instead of waiting for their clients.
func serveHealth(ctx context.Context, cfg *Config) (stop func(), err error) {
	listener, err := new(net.ListenConfig).Listen(context.WithoutCancel(ctx), "tcp", cfg.HealthAddr)
	if err != nil {
		return nil, fmt.Errorf("serve health checks at %s: %w", cfg.HealthAddr, err)
	}
	server := &http.Server{
		Handler:           cfg.Probe,
		ReadHeaderTimeout: probeTimeout,
		ReadTimeout:       probeTimeout,
		WriteTimeout:      probeTimeout,
		ErrorLog:          slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
	}
	cfg.Logger.Info("serving health checks", "worker", cfg.ID, "addr", listener.Addr().String())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			cfg.Logger.Error("failed to serve health checks", "worker", cfg.ID, "err", err)
		}
	})
	return func() {
		server.Close()
		serving.Wait()
	}, nil
}
