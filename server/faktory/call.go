package faktory

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/callpool"
	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/stateview"
)

const (
	// callTimeout is how long a command may wait for a leader. It is just below the five seconds
	// after which Faktory's libraries time out.
	callTimeout = 4500 * time.Millisecond
	// retryDelay is the delay before a call is retried.
	retryDelay = 20 * time.Millisecond
)

// apiRequest describes a call of the HTTP API. Every such call is safe to retry.
type apiRequest struct {
	method, path string
	in, out      proto.Message // the request and response bodies; either may be nil
}

func newAPIRequest(method, path string, in, out proto.Message) apiRequest {
	return apiRequest{method: method, path: path, in: in, out: out}
}

// apiError is the body of an error response from the API.
type apiError struct {
	Reason string `json:"reason"`
	Detail string `json:"detail"`
}

func (p *apiError) Error() string { return p.Reason + ": " + p.Detail }

// errorReason returns the reason code of an apiError, or "" for any other error.
func errorReason(err error) string {
	if p, ok := errors.AsType[*apiError](err); ok {
		return p.Reason
	}
	return ""
}

// isRetryable reports whether the call may succeed on the next leader, or a little later.
func (p *apiError) isRetryable() bool {
	switch p.Reason {
	case reason.NotLeader, reason.NoLeader, reason.Stopping, reason.OutcomeUnknown, reason.Overloaded:
		return true
	}
	return false
}

// isStalePoll reports whether a poll failed because its session closed or a newer poll replaced it.
func (p *apiError) isStalePoll() bool {
	return p.Reason == reason.NoSession || p.Reason == reason.StreamReplaced
}

// call sends a request, and retries it until it succeeds, the API rejects it permanently, or ctx is
// done. All tries carry the same call id, so that the cluster recognizes duplicates.
func (s *Server) call(ctx context.Context, by caller, r apiRequest) error {
	callID := s.callIDs.Take()
	defer s.callIDs.Put(callID)
	for {
		err := s.callWithoutRetry(ctx, by, r, callpool.FormatHeader(callID))
		p, isAPIError := errors.AsType[*apiError](err)
		if err == nil || (isAPIError && !p.isRetryable()) {
			return err
		}
		callpool.MarkRetry(callID)
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
			if isAPIError {
				return err
			}
			return ctx.Err()
		}
	}
}

// read calls f with a view of this master's state, limited to scope. The state may be stale.
func (s *Server) read(ctx context.Context, scope stateview.Scope, f func(stateview.View)) error {
	return s.readAtIndex(ctx, scope, 0, f)
}

// readMonotonic is like read, but first waits until this master has applied the highest log index
// of any API response that the server has received. On a follower that can take some time, because
// a follower learns that an entry is committed only when later entries arrive. On a partitioned
// follower the read times out.
func (s *Server) readMonotonic(ctx context.Context, scope stateview.Scope, f func(stateview.View)) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.awaitRestore(ctx); err != nil {
		return err
	}
	return s.readAtIndex(ctx, scope, s.observedIndex.Load(), f)
}

func (s *Server) readAtIndex(ctx context.Context, scope stateview.Scope, minIndex uint64, f func(stateview.View)) error {
	// A master that has just restarted must catch up first. Until then, its queue settings, jobs
	// and workers may be as much as an hour out of date.
	if !s.cfg.Node.CaughtUp() {
		if err := s.catchUp(ctx); err != nil {
			return err
		}
	}
	_, err := scope.Read(ctx, s.cfg.Node, minIndex, f)
	if err != nil {
		return fmt.Errorf("read the table: %w", err)
	}
	return nil
}

// catchUp waits until this master's state includes every change that any master has acknowledged.
func (s *Server) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.awaitRestore(ctx); err != nil {
		return err
	}
	if s.cfg.Node.CatchUp(ctx) != nil {
		return &apiError{Reason: reason.NoLeader, Detail: "this master has not caught up with a leader: send the command again"}
	}
	return nil
}

// awaitRestore blocks while the cluster waits for a backup to be restored. Until then the state is
// empty, so a command such as ACK or MUTATE would find no job and report success.
func (s *Server) awaitRestore(ctx context.Context) error {
	for s.cfg.Node.AwaitsRestore() {
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
			return &apiError{Reason: reason.NoLeader, Detail: "the cluster is waiting for a backup to be restored: send the command again"}
		}
	}
	return nil
}

// observeIndex raises observedIndex to the log index of an API response.
func (s *Server) observeIndex(index uint64) {
	for old := s.observedIndex.Load(); old < index && !s.observedIndex.CompareAndSwap(old, index); old = s.observedIndex.Load() {
	}
}

// callWithoutRetry sends a request once. callID is the value of the Taskraft-Call header, by which
// the cluster recognizes duplicates.
func (s *Server) callWithoutRetry(ctx context.Context, by caller, r apiRequest, callID string) (err error) {
	var body []byte
	if r.in != nil {
		if body, err = protojson.Marshal(r.in); err != nil {
			return fmt.Errorf("encode a call: %w", err)
		}
	}
	req, err := http.NewRequestWithContext(by.context(ctx), r.method, r.path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("make a call: %w", err)
	}
	req.RemoteAddr = by.addr
	req.Header.Set("Taskraft-Call", callID)
	if r.in != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	w := httprecord.Call(s.cfg.API, req)
	switch {
	case w.Status == 0: // ctx is done
		return &apiError{Reason: reason.NoLeader, Detail: "no leader was found in time: send the command again"}
	case w.Header.Get("Taskraft-Reason") != "":
		p := new(apiError)
		if err := json.Unmarshal(w.Body.Bytes(), p); err != nil {
			return fmt.Errorf("read a refusal: %w", err)
		}
		return p
	}
	if index, err := strconv.ParseUint(w.Header.Get("Taskraft-Index"), 10, 64); err == nil {
		s.observeIndex(index)
	}
	if r.out == nil {
		return nil
	}
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(w.Body.Bytes(), r.out)
}
