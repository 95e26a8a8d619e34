package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// redeclareInterval is how often a worker sends a schedule again while the masters keep another
	// definition, which is the case until the last worker of a deployment's old version has stopped.
	redeclareInterval = 30 * time.Second
	// declareTimeout limits one declaration, so that an unreachable cluster does not delay the
	// schedules of other clusters indefinitely.
	declareTimeout = time.Minute
)

// validateSchedules rejects schedules that cannot be told apart. The masters validate the rest.
func (c *Config) validateSchedules() error {
	names := make(map[string]bool, len(c.Schedules))
	for _, s := range c.Schedules {
		if s.Name == "" {
			return errors.New("schedules: a schedule has no name")
		}
		if names[s.Name] {
			return fmt.Errorf("schedules: two schedules are named %q", s.Name)
		}
		names[s.Name] = true
	}
	return nil
}

// scheduleDeclarer stores the schedules of a worker's Config in the clusters of their queues.
type scheduleDeclarer struct {
	cfg *Config
	// revisions is what the worker's sessions announce: the revision of each schedule, by name. It is
	// nil without Config.App.
	revisions map[string]string
	// sessionOpened is signalled for each new session. While the worker had none, nothing kept other
	// workers from replacing its definitions.
	sessionOpened chan struct{}

	// The remaining fields belong to the goroutine of run.
	lastErrors map[string]string // the error that was last logged, by schedule
	unowned    map[string]bool   // the schedules that were stored without the application
}

func newScheduleDeclarer(cfg *Config) *scheduleDeclarer {
	d := &scheduleDeclarer{cfg: cfg, sessionOpened: make(chan struct{}, 1), lastErrors: map[string]string{}, unowned: map[string]bool{}}
	if cfg.App != "" {
		d.revisions = make(map[string]string, len(cfg.Schedules))
		for _, s := range cfg.Schedules {
			d.revisions[s.Name] = s.Revision()
		}
	}
	return d
}

// onSessionOpened makes the declarer send all schedules. It never blocks.
func (d *scheduleDeclarer) onSessionOpened() {
	select {
	case d.sessionOpened <- struct{}{}:
	default:
	}
}

// start declares the schedules in the background. stop ends that, and waits for it.
func (d *scheduleDeclarer) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.run(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

func (d *scheduleDeclarer) run(ctx context.Context) {
	var pending []client.Schedule
	var retry <-chan time.Time
	for isFirst := true; ; isFirst = false {
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-d.sessionOpened:
			// Without an application, an old worker that reconnects would undo a deployment.
			if isFirst || d.cfg.App != "" {
				pending = d.cfg.Schedules
			}
		}
		pending = d.declareAll(ctx, pending)
		retry = nil
		if len(pending) > 0 {
			retry = time.After(redeclareInterval)
		}
	}
}

// declareAll sends schedules, and returns those that must be sent again.
func (d *scheduleDeclarer) declareAll(ctx context.Context, schedules []client.Schedule) (pending []client.Schedule) {
	if len(schedules) == 0 {
		return nil
	}
	cfg := d.cfg
	clusters, err := client.OpenClusters(cfg.Clusters, client.Config{
		Masters: cfg.Masters, Token: cfg.Token, TokenFile: cfg.TokenFile, CAFile: cfg.CAFile, ClusterKeyFile: cfg.ClusterKeyFile,
		DialOptions: cfg.DialOptions, CallTimeout: declareTimeout,
		OnWarning: func(text string) {
			cfg.Logger.Warn("schedule stored with a warning", "worker", cfg.ID, "warning", text)
		},
	})
	if err != nil {
		cfg.Logger.Error("failed to store schedules", "worker", cfg.ID, "err", err)
		return schedules
	}
	defer clusters.Close()
	for _, s := range schedules {
		isFinal, err := d.declare(ctx, clusters.For(s.Task.Queue), s)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			d.logError(s.Name, err)
			isFinal = !d.shouldRetry(err)
		}
		if !isFinal {
			pending = append(pending, s)
		}
	}
	return pending
}

// declare sends one schedule. isFinal is false if it must be sent again.
func (d *scheduleDeclarer) declare(ctx context.Context, c *client.Client, s client.Schedule) (isFinal bool, err error) {
	if d.cfg.App == "" {
		return true, d.storeUnowned(ctx, c, s)
	}
	s.App, s.Replace = d.cfg.App, false
	receipt, err := c.CreateSchedule(ctx, s)
	if rejection, ok := errors.AsType[*client.Error](err); ok && rejection.Reason == reason.LevelRefused {
		return false, d.storeUnowned(ctx, c, s)
	}
	if err != nil || receipt.Schedule.GetRevision() != d.revisions[s.Name] {
		return false, err
	}
	d.cfg.Logger.Info("schedule stored", "worker", d.cfg.ID, "schedule", s.Name, "cron", s.Cron)
	return true, nil
}

// storeUnowned creates or replaces a schedule without an application, at most once.
func (d *scheduleDeclarer) storeUnowned(ctx context.Context, c *client.Client, s client.Schedule) error {
	if d.unowned[s.Name] {
		return nil
	}
	s.App, s.Replace = "", true
	if _, err := c.CreateSchedule(ctx, s); err != nil {
		return err
	}
	d.unowned[s.Name] = true
	if d.cfg.App != "" {
		d.cfg.Logger.Warn("schedule stored without its application until the cluster has feature level 7", "worker", d.cfg.ID, "schedule", s.Name)
	} else {
		d.cfg.Logger.Info("schedule stored", "worker", d.cfg.ID, "schedule", s.Name, "cron", s.Cron)
	}
	return nil
}

// shouldRetry reports whether a declaration that has failed is sent again. An application's
// declaration can overwrite no newer one, so it is repeated until an operator has removed the cause.
// The exception is a missing permission, whose repeats would fill the audit log.
func (d *scheduleDeclarer) shouldRetry(err error) bool {
	if d.cfg.App == "" {
		return errors.Is(err, context.DeadlineExceeded)
	}
	return !errors.Is(err, client.ErrNotAllowed)
}

// logError logs why a schedule was not stored, unless the reason is the same as before.
func (d *scheduleDeclarer) logError(name string, err error) {
	if d.lastErrors[name] != err.Error() {
		d.lastErrors[name] = err.Error()
		d.cfg.Logger.Error("failed to store schedule", "worker", d.cfg.ID, "schedule", name, "err", err)
	}
}
