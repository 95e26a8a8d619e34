package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// redeclareInterval is how often a worker sends a schedule again while the masters keep another
	// definition, which is the case until the last worker of a deployment's old version has stopped.
	redeclareInterval = 30 * time.Second
	// declareTimeout limits one declaration, so that an unreachable cluster does not delay the
	// schedules of other clusters indefinitely.
	declareTimeout = time.Minute
	// maxLoggedMessages bounds the size of scheduleDeclarer.logged.
	maxLoggedMessages = 30_000
	// unnamedApp is the application of the workers without Config.App.
	unnamedApp = "*"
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
	// declarations is what the worker's sessions announce. It is nil if the worker has no say about
	// schedules.
	declarations *taskraftv1.Declarations
	revisions    map[string]string // by the name of the schedule
	// sessionOpened is signalled for each new session. While the worker had none, nothing kept other
	// workers from replacing its definitions.
	sessionOpened chan struct{}

	// The remaining fields belong to the goroutine of run.
	logged     map[[2]string]bool // the messages and details that are logged only once
	isAccepted map[string]bool    // the schedules that the masters have accepted at least once
}

func newScheduleDeclarer(cfg *Config, announces bool) *scheduleDeclarer {
	d := &scheduleDeclarer{
		cfg: cfg, sessionOpened: make(chan struct{}, 1),
		revisions: map[string]string{}, logged: map[[2]string]bool{}, isAccepted: map[string]bool{},
	}
	if !announces {
		return d
	}
	d.declarations = new(taskraftv1.Declarations)
	for _, s := range cfg.Schedules {
		d.revisions[s.Name] = s.Revision()
		d.declarations.Schedules = append(d.declarations.Schedules, d.toDeclaration(s))
	}
	return d
}

func (d *scheduleDeclarer) toDeclaration(s client.Schedule) *taskraftv1.Declaration {
	return &taskraftv1.Declaration{Name: s.Name, Queue: cmp.Or(s.Task.Queue, "default"), Kind: s.Task.Kind, Revision: d.revisions[s.Name]}
}

// onSessionOpened makes the declarer send all schedules. It never blocks.
func (d *scheduleDeclarer) onSessionOpened() {
	select {
	case d.sessionOpened <- struct{}{}:
	default:
	}
}

// start declares the schedules in the background, and calls onFailure if the worker must not go on.
// stop ends the declarations, waits for that, and returns the cause of the failure.
func (d *scheduleDeclarer) start(ctx context.Context, onFailure func()) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() {
		err := d.run(ctx)
		if err != nil {
			onFailure()
		}
		result <- err
	}()
	return func() error {
		cancel()
		return <-result
	}
}

func (d *scheduleDeclarer) run(ctx context.Context) (err error) {
	var pending []client.Schedule
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-retry:
		case <-d.sessionOpened:
			pending = d.cfg.Schedules
		}
		if pending, err = d.declareAll(ctx, pending); err != nil {
			return err
		}
		retry = nil
		if len(pending) > 0 {
			retry = time.After(redeclareInterval)
		}
	}
}

// declareAll sends schedules, and returns those that must be sent again. It returns an error if the
// masters permanently reject a schedule that they have never accepted from this worker.
func (d *scheduleDeclarer) declareAll(ctx context.Context, schedules []client.Schedule) (pending []client.Schedule, _ error) {
	if len(schedules) == 0 {
		return nil, nil
	}
	cfg := d.cfg
	clusters, err := client.OpenClusters(cfg.Clusters, client.Config{
		Masters: cfg.Masters, Token: cfg.Token, TokenFile: cfg.TokenFile, CAFile: cfg.CAFile, ClusterKeyFile: cfg.ClusterKeyFile,
		DialOptions: cfg.DialOptions, CallTimeout: declareTimeout,
		OnWarning: func(text string) {
			d.logOnce(ctx, slog.LevelWarn, "schedule stored with a warning", slog.String("warning", text))
		},
	})
	if err != nil {
		d.logOnce(ctx, slog.LevelError, "failed to store schedules", slog.Any("err", err))
		return schedules, nil
	}
	defer clusters.Close()
	for _, s := range d.withoutStored(ctx, clusters, schedules) {
		isFinal, err := d.declare(ctx, clusters.For(s.Task.Queue), s)
		switch {
		case ctx.Err() != nil:
			return nil, nil
		case err == nil:
			d.isAccepted[s.Name] = true
		case !d.isAccepted[s.Name] && isFinalRejection(err):
			return nil, fmt.Errorf("start worker: schedule %s: %w", s.Name, err)
		default:
			d.logOnce(ctx, slog.LevelError, "failed to store schedule", slog.String("schedule", s.Name), slog.Any("err", err))
			isFinal = errors.Is(err, client.ErrNotAllowed) // repeats would fill the audit log
		}
		if !isFinal {
			pending = append(pending, s)
		}
	}
	return pending, nil
}

// withoutStored returns the schedules that the masters do not have as they are declared.
func (d *scheduleDeclarer) withoutStored(ctx context.Context, clusters *client.Clusters, schedules []client.Schedule) []client.Schedule {
	byCluster := make(map[*client.Client][]*taskraftv1.Declaration)
	for _, s := range schedules {
		c := clusters.For(s.Task.Queue)
		byCluster[c] = append(byCluster[c], d.toDeclaration(s))
	}
	isStored := make(map[string]bool)
	for c, declarations := range byCluster {
		stored, _ := c.CheckDeclarations(ctx, d.cfg.App, declarations) // after an error, CreateSchedule reports its cause
		for _, s := range stored {
			isStored[s.GetName()], d.isAccepted[s.GetName()] = true, true
			d.logStored(ctx, s.GetStoredName(), s.GetCron())
		}
	}
	return slices.DeleteFunc(slices.Clone(schedules), func(s client.Schedule) bool { return isStored[s.Name] })
}

func (d *scheduleDeclarer) logStored(ctx context.Context, name, cron string) {
	d.logOnce(ctx, slog.LevelInfo, "schedule stored", slog.String("schedule", name), slog.String("cron", cron))
}

// declare sends one schedule. isFinal is false if it must be sent again.
func (d *scheduleDeclarer) declare(ctx context.Context, c *client.Client, s client.Schedule) (isFinal bool, err error) {
	s.App = cmp.Or(d.cfg.App, unnamedApp)
	s.Replace, s.KeepOwner = false, false
	receipt, err := c.CreateSchedule(ctx, s)
	if rejection, ok := errors.AsType[*client.Error](err); ok && rejection.Reason == reason.LevelRefused {
		return false, d.storeUnowned(ctx, c, s)
	}
	if err != nil || receipt.Schedule.GetRevision() != d.revisions[s.Name] {
		return false, err
	}
	d.logStored(ctx, receipt.Schedule.GetName(), receipt.Schedule.GetSpec().GetCron())
	return true, nil
}

// storeUnowned creates or replaces a schedule without an owner, for a cluster that is not upgraded
// yet. It does so only once, because an old worker that reconnects would undo a deployment.
func (d *scheduleDeclarer) storeUnowned(ctx context.Context, c *client.Client, s client.Schedule) error {
	if d.isAccepted[s.Name] {
		return nil
	}
	s.App, s.Replace = "", true
	if _, err := c.CreateSchedule(ctx, s); err != nil {
		return err
	}
	d.cfg.Logger.Info("schedule stored without an application until the cluster is upgraded", "worker", d.cfg.ID, "schedule", s.Name, "cron", s.Cron)
	return nil
}

// isFinalRejection reports whether the rejection of a schedule needs a change of the worker's code
// or permissions.
func isFinalRejection(err error) bool {
	rejection, ok := errors.AsType[*client.Error](err)
	return errors.Is(err, client.ErrNotAllowed) || (ok && (rejection.Code == codes.InvalidArgument || rejection.Reason == reason.ScheduleExists))
}

// logOnce logs a message, unless it has been logged with the same attributes.
func (d *scheduleDeclarer) logOnce(ctx context.Context, level slog.Level, message string, attrs ...slog.Attr) {
	key := [2]string{message, fmt.Sprint(attrs)}
	if d.logged[key] {
		return
	}
	if len(d.logged) >= maxLoggedMessages {
		clear(d.logged)
	}
	d.logged[key] = true
	d.cfg.Logger.With("worker", d.cfg.ID).LogAttrs(ctx, level, message, attrs...)
}
