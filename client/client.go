package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// mutationRetryTimeout limits how long one mutating call is retried. It is well below the hour
	// for which the state machine stores a client's outcomes.
	mutationRetryTimeout = 10 * time.Minute
	// staleReadTimeout is how long a stale read initially waits for one master before it tries
	// another.
	staleReadTimeout = time.Second
	// maxClientIDRenewals limits how many times one call may switch to a new client id.
	maxClientIDRenewals = 3
)

var errRetryTimeout = errors.New("retried for ten minutes without a response")

// Client is a client of one cluster. It is safe for concurrent use, so one Client per process is
// enough.
type Client struct {
	leaderConn     *leaderconn.Tracker
	tracker        atomic.Pointer[callTracker]
	knownLevel     atomic.Uint32        // the cluster is known to have at least this feature level
	tracerProvider trace.TracerProvider // Config.TracerProvider
	// canReuseMessages is true if a request message may be reused after it has been sent. It is
	// false with Config.DialOptions, whose code may retain the messages.
	canReuseMessages bool
	placement        *clusterPlacement // nil without a cluster map

	blobs          *blobcall.Client
	keepReferences bool          // Config.KeepReferences
	callTimeout    time.Duration // Config.CallTimeout
	onWarning      func(text string)

	closeCtx       context.Context // cancelled by Close
	cancelCloseCtx context.CancelFunc
	batcher        submitBatcher
	watcher        taskWatcher
}

// New returns a Client that connects in the background. It fails only if the configuration is
// invalid. For a malformed token or key, the error is [ErrNotTrusted].
func New(cfg Config) (*Client, error) {
	if cfg.CallTimeout < 0 {
		return nil, fmt.Errorf("start client: got a CallTimeout of %s, want 0 or more", cfg.CallTimeout)
	}
	creds, err := leaderconn.CredentialSource{Token: cfg.Token, TokenFile: cfg.TokenFile, ClusterKeyFile: cfg.ClusterKeyFile, CAFile: cfg.CAFile}.LoadCredentials("client")
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	leaderConn, err := leaderconn.New(leaderconn.Config{Masters: cfg.Masters, Credentials: creds, CAFile: cfg.CAFile, Dial: cfg.DialOptions, Logger: cfg.Logger})
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	c := &Client{leaderConn: leaderConn, tracerProvider: cfg.TracerProvider, canReuseMessages: len(cfg.DialOptions) == 0, blobs: blobcall.New(leaderConn), keepReferences: cfg.KeepReferences}
	c.callTimeout = cfg.CallTimeout
	c.onWarning = cfg.warningHandler()
	c.tracker.Store(newCallTracker())
	c.closeCtx, c.cancelCloseCtx = context.WithCancel(withoutCallTimeout(context.Background()))
	c.batcher.client = c
	c.batcher.separateCallSem = make(chan struct{}, blobcall.MaxConcurrentTransfers)
	c.watcher.init(c)
	return c, nil
}

// Close fails the calls in progress and closes the connections. A mutating call that was sent but
// has no response yet fails with [ErrUncertain].
func (c *Client) Close() error {
	c.cancelCloseCtx()
	c.leaderConn.Close()
	c.batcher.close()
	c.watcher.close()
	return nil
}

// Unreachable returns nil while a master is reachable. Otherwise it returns an error that lists
// each address with the reason why it is unreachable. It makes no network call, and does not stop
// other calls from retrying.
func (c *Client) Unreachable() error { return c.leaderConn.Unreachable() }

// ReadOption sets the consistency of a read.
type ReadOption func(*readOptions)

type readOptions struct {
	consistency taskraftv1.Consistency
	minIndex    uint64
	scope       KeyScope
}

// WithStale lets any master serve the read from its local state, which may lag behind the leader's.
// The result is still never older than a result that this Client has already received.
func WithStale() ReadOption {
	return func(o *readOptions) { o.consistency = taskraftv1.Consistency_STALE }
}

// WithLinearizable reads from the leader, so the result includes everything that was acknowledged
// before the read began. It is the default for all reads except lists.
func WithLinearizable() ReadOption {
	return func(o *readOptions) { o.consistency = taskraftv1.Consistency_LINEARIZABLE }
}

// WithMinIndex makes a master wait until it has applied the log up to index n. Pass the Index of a
// [Receipt] to read your own write from any master.
func WithMinIndex(n uint64) ReadOption {
	return func(o *readOptions) { o.minIndex = n }
}

func applyReadOptions(defaultConsistency taskraftv1.Consistency, opts []ReadOption) readOptions {
	o := readOptions{consistency: defaultConsistency}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// positionedResponse is a response that carries its log position, as every response does.
type positionedResponse interface {
	GetPosition() *taskraftv1.Position
}

// read performs a read with retries. It never returns a response that is older than the latest log
// position that the Client had seen when the read started.
func read[Resp positionedResponse](ctx context.Context, c *Client, op string, o readOptions, call func(context.Context, grpc.ClientConnInterface) (Resp, error)) (Resp, error) {
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	var resp Resp
	seen := c.leaderConn.Position()
	try := func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := call(blobcall.WithBlobSupport(ctx), conn)
		if err != nil {
			return err
		}
		position := leaderconn.PositionFromProto(r.GetPosition())
		if position.Before(seen) {
			return leaderconn.ErrStaleResponse
		}
		c.leaderConn.Observe(position)
		resp = r
		return nil
	}
	var err error
	if o.consistency == taskraftv1.Consistency_STALE {
		timeout := staleReadTimeout
		err = c.leaderConn.DoAny(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			start := time.Now()
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			err := try(ctx, conn)
			if time.Since(start) > timeout/2 { // Raise the timeout, so that a read that is slow on every master can still finish.
				timeout = min(2*timeout, 16*staleReadTimeout)
			}
			return err
		})
	} else {
		err = c.leaderConn.Do(ctx, try)
	}
	return resp, wrapError(op, err, false)
}

// mutation sends one try of a mutating call, with the given call id.
type mutation[Resp positionedResponse] func(context.Context, grpc.ClientConnInterface, *taskraftv1.Call) (Resp, error)

// mutate performs a mutating call with retries. Each call is identified by the client id and a
// sequence number. If the masters report that a different call has used the same pair, this process
// is a clone of another one, such as a restored VM snapshot. The call has not been applied in that
// case, and mutate sends it again with a new client id.
func mutate[Resp positionedResponse](ctx context.Context, c *Client, op string, call mutation[Resp]) (Resp, error) {
	ctx, release := c.withCallTimeout(ctx, 0)
	defer release()
	if d, ok := ctx.Deadline(); !ok || time.Until(d) > mutationRetryTimeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, mutationRetryTimeout, errRetryTimeout)
		defer cancel()
	}
	for renewals := 0; ; renewals++ {
		tracker := c.tracker.Load()
		resp, err := sendNumbered(ctx, c, tracker, op, call)
		if e, ok := errors.AsType[*Error](err); !ok || e.Reason != reason.CallIDReused || renewals == maxClientIDRenewals {
			return resp, err
		}
		c.tracker.CompareAndSwap(tracker, newCallTracker())
	}
}

// sendNumbered takes the next sequence number from tracker, and retries the mutating call with that
// number until it gets a response or ctx is done.
func sendNumbered[Resp positionedResponse](ctx context.Context, c *Client, tracker *callTracker, op string, call mutation[Resp]) (Resp, error) {
	var resp Resp
	n, err := tracker.start(ctx)
	if err != nil {
		return resp, fmt.Errorf("%s: too many calls are in progress: %w", op, err)
	}
	defer tracker.finish(n.seq)
	maybeApplied := false
	nonce := newNonce()
	level := requiredLevel(ctx)
	err = c.leaderConn.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if err := c.checkVersion(ctx, conn, level); err != nil {
			return err
		}
		id := &taskraftv1.Call{ClientId: n.clientID, Seq: n.seq, AckedBelow: tracker.ackedBelow(), Repeat: maybeApplied, Nonce: nonce}
		// This mutant simulates retrying a call without its call id, so that it can take effect
		// twice (S3).
		if maybeApplied && leaderconn.Mutated("M20") {
			id = nil
		}
		r, err := call(ctx, conn, id)
		if err != nil {
			maybeApplied = maybeApplied || leaderconn.MayHaveApplied(err)
			return err
		}
		c.leaderConn.Observe(leaderconn.PositionFromProto(r.GetPosition()))
		resp = r
		return nil
	})
	return resp, wrapError(op, err, true)
}
