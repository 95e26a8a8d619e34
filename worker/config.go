package worker

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxSlots is the most slots that the state machine allows for one session.
const maxSlots = 4096

// Queue names a queue that the worker serves.
type Queue struct {
	Name   string
	Weight int // relative to the worker's other queues, from 1 to 1000; 0 means 1
	// Slots is the most slots of this worker that the queue's tasks may occupy. 0 means all. It needs
	// feature level 8.
	Slots int
}

// Settled is a master's response to the report of one attempt.
type Settled struct {
	Task, Fence uint64
	Attempt     int
	Queue, Kind string
	Verb        Verb
	Outcome     taskraftv1.Outcome
}

// Verb is the kind of report that the worker sent for an attempt.
type Verb string

// The kinds of reports.
const (
	VerbComplete Verb = "complete"
	VerbFail     Verb = "fail"
	VerbRelease  Verb = "release" // returned to the queue without using an attempt
)

// Config configures a worker.
type Config struct {
	// Masters lists gRPC addresses as host:port, where a host may be a DNS name. One reachable
	// master is enough, because the others are discovered from it. An address can instead be
	// the URL of an ingress or of a master's HTTP port, such as https://tasks.example. All
	// connections then pass through it, as WebSockets with the usual TLS inside.
	Masters []string
	// Token is an access token, as printed by `taskraft token create`. Setting it turns on TLS. It
	// needs the work role on the worker's queues. It is redacted in fmt and slog output.
	Token string `json:"-"`
	// TokenFile is the path of a file that contains the token, such as a systemd credential or a
	// Kubernetes Secret. A world-readable file is rejected, unless it contains a JWT. The file is
	// reread every ten seconds, and when its JWT has expired.
	TokenFile string
	// CAFile is the path of a file with the cluster's CA, as printed by `taskraft key ca`. It is
	// required if the token is a workload's JWT: the worker then verifies the masters with it, and
	// rereads it like TokenFile. With other credentials the file is ignored. A push worker cannot
	// use a JWT.
	//
	// The file can also contain other CAs, such as a proxy's. They are used for ordinary TLS, which
	// verifies the host name. A worker without credentials uses the file to verify an https URL in
	// Masters.
	CAFile string
	// ClusterKeyFile is the path of a file that contains the cluster key, which turns on TLS. The
	// file is reread like TokenFile. The key grants full access, and handlers must not be able to
	// read it, so prefer a token for workers.
	//
	// Set at most one of Token, TokenFile and ClusterKeyFile. Without any of them the worker uses
	// plaintext, which a cluster that requires TLS rejects.
	ClusterKeyFile string
	// Clusters is the path of a cluster map, usually named by the environment variable
	// TASKRAFT_CLUSTERS. The map's addresses and credentials replace the fields above. The worker
	// connects to every cluster that has one of its queues, and the clusters share its slots.
	Clusters string
	// ID identifies the worker. A new process with the same id takes over once the old process is
	// gone. The default is the host name with a random suffix.
	ID string
	// Queues lists the queues to serve. The default is the queue "default".
	Queues []Queue
	// Slots is the worker's concurrency: the number of handlers that run at the same time, at most
	// 4096. The default is one per CPU.
	Slots int
	// MaxKept limits how many workflow handlers stay alive while their tasks are suspended. Such a
	// kept handler occupies no slot, and continues without a replay when its task wakes. Zero means
	// 1,000, and a negative number turns keeping off.
	MaxKept int
	// MaxKeptBytes limits the total size of the payloads and histories of the workflow handlers
	// that stay alive while their tasks are suspended (see MaxKept). Zero means 64 MiB.
	MaxKeptBytes int
	// Labels describe the worker. Tasks and broadcasts can require them for routing.
	Labels map[string]string
	// Has is the worker's capacity of up to 8 resources, such as {"gpu": 2, "mem": 64 << 30}. A
	// task that requests a resource starts only while enough of it is free.
	Has map[string]uint64

	// Handlers maps task kinds to handlers, and Default handles all other kinds. Without a Default,
	// the worker receives only tasks of the listed kinds.
	Handlers map[string]Handler
	Default  Handler
	// Limits maps task kinds to limits that apply across all workers. An entry takes precedence over
	// the limit of the kind's task.Definition.
	Limits map[string]Limit
	// Programs lists the commands that this worker runs for tasks of the kind "command", spelled as
	// in the task. Tasks with other commands go to other workers. An empty list means all commands.
	Programs []string
	// Middleware wraps every handler. The first element is the outermost.
	Middleware []Middleware

	// Schedules are cron schedules that the worker creates or updates when it starts. That needs the
	// role submit, unless the schedules have been applied before. Their fields App, Replace and
	// KeepOwner are ignored.
	//
	// The schedules belong to the code that declares them. A definition changes when the last worker
	// with the old one has stopped, and a schedule stops firing once the workers that run its task no
	// longer declare it. Declare a schedule in every worker that runs its task.
	Schedules []client.Schedule
	// App names the application that the worker belongs to. A schedule then also stops firing when
	// the handler of its task leaves the application. All workers of one application and queue must
	// have the same Schedules.
	App string

	// TTL is the heartbeat timeout: how long the cluster waits for a disconnected worker before it
	// requeues the worker's tasks. Zero means the masters' default (10 s).
	TTL time.Duration
	// DrainTimeout is how long running handlers can continue during a graceful shutdown. After that
	// their contexts are cancelled, and Run waits for them for StopGrace. Run can take 7 s longer
	// than both durations together, so give the process that much time before it is killed. Zero
	// means the default: 30 s for DrainTimeout, and 10 s for StopGrace.
	DrainTimeout time.Duration
	StopGrace    time.Duration
	// Push makes this a push worker, which the leader dials. If it is nil, the worker dials the
	// leader.
	Push *Push
	// ExitWhenDone makes Run return when the worker's queues have no more tasks that it can run,
	// after it has seen at least one task.
	ExitWhenDone bool
	// ExitWhenStuck makes the worker shut down gracefully once a handler has not returned for this
	// long after it was told to stop, by a timeout, a cancellation or the loss of its attempt. Run
	// does not wait for that handler, and returns an error that matches ErrHandlerStuck. A handler
	// always has at least a second to return. Zero turns this off.
	ExitWhenStuck time.Duration

	// HealthAddr is a host:port at which Run serves the probes /livez and /readyz over plain HTTP,
	// until it returns. ":8080" means all interfaces, and "" turns the server off. See Health for
	// the meaning of the probes.
	HealthAddr string
	// Probe, if it is not nil, gives the application the worker's Health, with or without
	// HealthAddr.
	Probe *Probe `json:"-"`

	// MaxResult should match the masters' --max-result, and is at most 1 MiB. Zero means their
	// default of 64 KiB. Results can have up to 16 MiB in any case, so you need to set MaxResult
	// only if the masters' limit is below the default.
	MaxResult int

	// OnOutcome is called, one call at a time, for every report that a master has responded to. It
	// must return quickly, because it blocks the stream.
	OnOutcome func(Settled)

	// TracerProvider creates a span for every execution, which handlers find in their context. If
	// it is nil, the worker creates no spans. The handler of a traced task still gets its attempt's
	// trace context, so the handler's own spans join the trace.
	TracerProvider trace.TracerProvider

	// Version is shown to operators.
	Version     string
	DialOptions []grpc.DialOption
	// Logger receives the worker's events. A failed attempt is a warning, or an error if it makes its task DEAD. The
	// default is slog.Default().
	Logger *slog.Logger
}

// DefaultConfig returns a Config for the queue "default" of a local cluster, with a DrainTimeout of
// 30 s.
func DefaultConfig() Config {
	return Config{
		Masters:      []string{"127.0.0.1:7400", "127.0.0.1:7410", "127.0.0.1:7420"},
		Queues:       []Queue{{Name: "default"}},
		Slots:        runtime.GOMAXPROCS(0),
		DrainTimeout: 30 * time.Second,
		StopGrace:    10 * time.Second,
	}
}

// Format implements fmt.Formatter. It prints the token's id in place of the token.
func (c Config) Format(s fmt.State, verb rune) {
	type config Config // has no Format method, which avoids infinite recursion
	c.Token = leaderconn.RedactToken(c.Token)
	fmt.Fprintf(s, fmt.FormatString(s, verb), config(c))
}

// LogValue implements slog.LogValuer. It logs the token's id in place of the token.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprintf("%+v", c)) }

// setDefaultsAndValidate fills in the defaults, validates the configuration, and wraps the handlers
// in the middleware. The returned error lists all problems.
func (c *Config) setDefaultsAndValidate(bootID string) error {
	d := DefaultConfig()
	if c.ID == "" {
		c.ID = defaultWorkerID(bootID)
	}
	if len(c.Queues) == 0 {
		c.Queues = d.Queues
	}
	if c.Slots == 0 {
		c.Slots = d.Slots
	}
	if c.DrainTimeout == 0 {
		c.DrainTimeout = d.DrainTimeout
	}
	if c.StopGrace == 0 {
		c.StopGrace = d.StopGrace
	}
	if c.MaxKeptBytes == 0 {
		c.MaxKeptBytes = 64 << 20
	}
	if c.MaxKept == 0 {
		c.MaxKept = 1000
	}
	if c.MaxResult == 0 {
		c.MaxResult = 64 << 10
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Probe == nil && c.HealthAddr != "" {
		c.Probe = new(Probe)
	}
	var errs []error
	if len(c.Handlers) == 0 && c.Default == nil {
		errs = append(errs, errors.New("no handler given"))
	}
	for kind, h := range c.Handlers {
		if h == nil {
			errs = append(errs, fmt.Errorf("handler for kind %q is nil", kind))
		}
	}
	if slices.ContainsFunc(c.Middleware, func(m Middleware) bool { return m == nil }) {
		errs = append(errs, errors.New("a middleware is nil"))
	}
	errs = append(errs, c.validateSchedules(), c.resolveLimits())
	if c.Push != nil {
		errs = append(errs, c.Push.validate(c))
	}
	if c.Slots < 1 || c.Slots > maxSlots {
		errs = append(errs, fmt.Errorf("slots: got %d, want 1 to %d", c.Slots, maxSlots))
	}
	if c.MaxResult < 1 || c.MaxResult > 1<<20 {
		errs = append(errs, fmt.Errorf("max result: got %d bytes, want 1 to %d", c.MaxResult, 1<<20))
	}
	if c.TTL < 0 || c.DrainTimeout < 0 || c.StopGrace < 0 {
		errs = append(errs, fmt.Errorf("negative duration: ttl %s, drain timeout %s, stop grace %s", c.TTL, c.DrainTimeout, c.StopGrace))
	}
	if c.ExitWhenStuck < 0 {
		errs = append(errs, fmt.Errorf("negative duration: exit when stuck %s", c.ExitWhenStuck))
	}
	for _, q := range c.Queues {
		if q.Weight < 0 || q.Weight > 1000 {
			errs = append(errs, fmt.Errorf("queue %s: got weight %d, want 1 to 1000", q.Name, q.Weight))
		}
	}
	for key, value := range c.Labels {
		if strings.ToValidUTF8(key+value, "") != key+value {
			errs = append(errs, fmt.Errorf("label %q=%q: want UTF-8", key, value))
		}
	}
	for name := range c.Has {
		if strings.ToValidUTF8(name, "") != name {
			errs = append(errs, fmt.Errorf("has %q: want UTF-8", name))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	c.applyMiddleware()
	return nil
}

// warnAboutUnservedQueues warns of typed handlers whose definitions submit to a queue that the worker does not serve.
func (c *Config) warnAboutUnservedQueues() {
	for _, kind := range slices.Sorted(maps.Keys(c.Handlers)) {
		queue := handlerinfo.RegisteredQueue(kind)
		isServed := slices.ContainsFunc(c.Queues, func(q Queue) bool { return cmp.Or(q.Name, "default") == queue })
		if queue != "" && !isServed {
			c.Logger.Warn("the worker does not serve the queue of a task's definition: add it to Config.Queues, unless submits choose another queue",
				"worker", c.ID, "kind", kind, "queue", queue)
		}
	}
}

// applyMiddleware wraps the handlers in the middleware.
func (c *Config) applyMiddleware() {
	if len(c.Middleware) == 0 {
		return
	}
	handlers := make(map[string]Handler, len(c.Handlers))
	for kind, h := range c.Handlers {
		handlers[kind] = wrapHandler(h, c.Middleware)
	}
	c.Handlers = handlers
	if c.Default != nil {
		c.Default = wrapHandler(c.Default, c.Middleware)
	}
}

// defaultWorkerID builds a worker id from the host name and a prefix of the boot id.
func defaultWorkerID(bootID string) string {
	host, err := os.Hostname()
	if err != nil {
		host = "worker"
	}
	host = strings.Map(func(r rune) rune {
		if (r >= 'a' && r <= 'z') || (r >= '0' && r <= '9') {
			return r
		}
		return '-'
	}, strings.ToLower(host))
	host = strings.Trim(host[:min(len(host), 40)], "-")
	if host == "" {
		host = "worker"
	}
	return host + "-" + bootID[:8]
}
