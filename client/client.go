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
	// repeatLimit is how long one mutating call is repeated: well under the hour
	// for which the table remembers a client's outcomes.
	repeatLimit = 10 * time.Minute
	// staleTry is how long one master may take over a stale read before another
	// is asked.
	staleTry = time.Second
	// maxRenewals is how many new client ids one call may take.
	maxRenewals = 3
)

var errRepeatLimit = errors.New("retried for ten minutes without a response")

// Client is a client of one cluster. It is safe for concurrent use, so one Client per process is
// enough.
type Client struct {
	follow *leaderconn.Tracker
	calls  atomic.Pointer[calls]
	level  atomic.Uint32        // a feature level that the cluster is known to have
	tracer trace.TracerProvider // Config.TracerProvider
	reuse  bool                 // of sent messages: no DialOptions, whose code may keep them
	place  *place               // nil: there is no map of clusters

	blobs          *blobcall.Client
	keepReferences bool          // Config.KeepReferences
	callTimeout    time.Duration // Config.CallTimeout
	onWarning      func(text string)

	life    context.Context // ends with Close
	end     context.CancelFunc
	batcher submitBatcher
	watches watches
}

// New returns a Client that connects in the background. It fails only if the configuration is
// invalid. For a malformed token or key, the error is [ErrNotTrusted].
func New(cfg Config) (*Client, error) {
	if cfg.CallTimeout < 0 {
		return nil, fmt.Errorf("start client: got a CallTimeout of %s, want 0 or more", cfg.CallTimeout)
	}
	party, err := leaderconn.CredentialSource{Token: cfg.Token, TokenFile: cfg.TokenFile, ClusterKeyFile: cfg.ClusterKeyFile, CAFile: cfg.CAFile}.LoadCredentials("client")
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	f, err := leaderconn.New(leaderconn.Config{Masters: cfg.Masters, Credentials: party, CAFile: cfg.CAFile, Dial: cfg.DialOptions, Logger: cfg.Logger})
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	c := &Client{follow: f, tracer: cfg.TracerProvider, reuse: len(cfg.DialOptions) == 0, blobs: blobcall.New(f), keepReferences: cfg.KeepReferences}
	c.callTimeout = cfg.CallTimeout
	c.onWarning = cfg.warningHandler()
	c.calls.Store(newCalls())
	c.life, c.end = context.WithCancel(untimed(context.Background()))
	c.batcher.c, c.batcher.turns = c, make(chan struct{}, blobcall.MaxConcurrentTransfers)
	c.watches.init(c)
	return c, nil
}

// Close fails the calls in progress and closes the connections. A mutating call that was sent but
// has no response yet fails with [ErrUncertain].
func (c *Client) Close() error {
	c.end()
	c.follow.Close()
	c.batcher.close()
	c.watches.close()
	return nil
}

// Unreachable returns nil while a master is reachable. Otherwise it returns an error that lists
// each address with the reason. It makes no network call, and calls keep retrying in the meantime.
func (c *Client) Unreachable() error { return c.follow.Unreachable() }

// ReadOption sets the consistency of a read.
type ReadOption func(*readOptions)

type readOptions struct {
	consistency taskraftv1.Consistency
	minIndex    uint64
}

// WithStale lets any master answer from its local state. The result is still never older than one
// that this Client has already seen.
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

func readOptionsOf(deflt taskraftv1.Consistency, opts []ReadOption) readOptions {
	o := readOptions{consistency: deflt}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// positioned is implemented by every answer.
type positioned interface {
	GetPosition() *taskraftv1.Position
}

// read makes one read and never returns an answer older than one that was seen
// when the read began.
func read[Resp positioned](ctx context.Context, c *Client, op string, o readOptions, call func(context.Context, grpc.ClientConnInterface) (Resp, error)) (Resp, error) {
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	var resp Resp
	seen := c.follow.Position()
	try := func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := call(blobcall.WithBlobSupport(ctx), conn)
		if err != nil {
			return err
		}
		at := leaderconn.PositionFromProto(r.GetPosition())
		if at.Before(seen) {
			return leaderconn.ErrStaleResponse
		}
		c.follow.Observe(at)
		resp = r
		return nil
	}
	var err error
	if o.consistency == taskraftv1.Consistency_STALE {
		limit := staleTry
		err = c.follow.DoAny(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			began := time.Now()
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			err := try(ctx, conn)
			if time.Since(began) > limit/2 { // a read that is slow on every master must still finish
				limit = min(2*limit, 16*staleTry)
			}
			return err
		})
	} else {
		err = c.follow.Do(ctx, try)
	}
	return resp, wrap(op, err, false)
}

// mutation sends a mutating call once.
type mutation[Resp positioned] func(context.Context, grpc.ClientConnInterface, *taskraftv1.Call) (Resp, error)

// change makes one mutating call. If its number belongs to another call, this process is a copy of
// another one, such as a restored VM snapshot. The call was not applied then, and is made again under
// a new client id.
func change[Resp positioned](ctx context.Context, c *Client, op string, call mutation[Resp]) (Resp, error) {
	ctx, release := c.withCallTimeout(ctx, 0)
	defer release()
	if d, ok := ctx.Deadline(); !ok || time.Until(d) > repeatLimit {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, repeatLimit, errRepeatLimit)
		defer cancel()
	}
	for renewals := 0; ; renewals++ {
		calls := c.calls.Load()
		resp, err := numbered(ctx, c, calls, op, call)
		if e, ok := errors.AsType[*Error](err); !ok || e.Reason != reason.CallIDReused || renewals == maxRenewals {
			return resp, err
		}
		c.calls.CompareAndSwap(calls, newCalls())
	}
}

// numbered makes a mutating call under one call number, with its retries.
func numbered[Resp positioned](ctx context.Context, c *Client, calls *calls, op string, call mutation[Resp]) (Resp, error) {
	var resp Resp
	n, err := calls.begin(ctx)
	if err != nil {
		return resp, fmt.Errorf("%s: too many calls are in progress: %w", op, err)
	}
	defer calls.end(n.seq)
	repeat, nonce, level := false, newNonce(), neededBy(ctx)
	err = c.follow.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if err := c.checkVersion(ctx, conn, level); err != nil {
			return err
		}
		id := &taskraftv1.Call{ClientId: n.client, Seq: n.seq, AckedBelow: calls.ackedBelow(), Repeat: repeat, Nonce: nonce}
		if repeat && leaderconn.Mutated("M20") { // S3
			id = nil
		}
		r, err := call(ctx, conn, id)
		if err != nil {
			repeat = repeat || leaderconn.MayHaveApplied(err)
			return err
		}
		c.follow.Observe(leaderconn.PositionFromProto(r.GetPosition()))
		resp = r
		return nil
	})
	return resp, wrap(op, err, true)
}
