package fwp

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
	// callTimeout is how long a command may look for a leader: the libraries wait for five seconds.
	callTimeout = 4500 * time.Millisecond
	// retryDelay is the pause before a call is repeated.
	retryDelay = 20 * time.Millisecond
)

// apiRequest is a call of the API. Each is safe to repeat.
type apiRequest struct {
	method, path string
	in, out      proto.Message // nil: none
}

func newAPIRequest(method, path string, in, out proto.Message) apiRequest {
	return apiRequest{method: method, path: path, in: in, out: out}
}

// apiError is how the API refuses a call.
type apiError struct {
	Reason string `json:"reason"`
	Detail string `json:"detail"`
}

func (p *apiError) Error() string { return p.Reason + ": " + p.Detail }

// errorReason returns the reason of a problem, and "" for other errors.
func errorReason(err error) string {
	if p, ok := errors.AsType[*apiError](err); ok {
		return p.Reason
	}
	return ""
}

// isRetryable reports whether another try may succeed: on the next leader, or a little later.
func (p *apiError) isRetryable() bool {
	switch p.Reason {
	case reason.NotLeader, reason.NoLeader, reason.Stopping, reason.OutcomeUnknown, reason.Overloaded:
		return true
	}
	return false
}

// isStalePoll reports whether a poll found another session, or another poll, than it began with.
func (p *apiError) isStalePoll() bool {
	return p.Reason == reason.NoSession || p.Reason == reason.StreamReplaced
}

// call makes a request until it has an answer. The number of the call lets the cluster recognize a repeat.
func (s *Server) call(ctx context.Context, by caller, r apiRequest) error {
	number := s.callIDs.Take()
	defer s.callIDs.Put(number)
	for {
		err := s.callOnce(ctx, by, r, callpool.FormatHeader(number))
		p, isAPIError := errors.AsType[*apiError](err)
		if err == nil || isAPIError && !p.isRetryable() {
			return err
		}
		callpool.MarkRetry(number)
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

// read calls f with a client's view of this master's table as it is.
func (s *Server) read(ctx context.Context, scope stateview.Scope, f func(stateview.View)) error {
	return s.readAtIndex(ctx, scope, 0, f)
}

// readMonotonic calls f with this master's table once that shows all that its clients were told. A master that
// follows hears of the newest entries with those that come next, which takes some time; one that is cut off never does.
func (s *Server) readMonotonic(ctx context.Context, scope stateview.Scope, f func(stateview.View)) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.awaitRestore(ctx); err != nil {
		return err
	}
	return s.readAtIndex(ctx, scope, s.observedIndex.Load(), f)
}

func (s *Server) readAtIndex(ctx context.Context, scope stateview.Scope, minIndex uint64, f func(stateview.View)) error {
	if !s.cfg.Node.CaughtUp() { // queue settings, jobs and workers may be an hour old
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

// catchUp waits until this master's table has everything that any client was told.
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

// awaitRestore waits for an expected restore. Until then the table is empty, and a command such as ACK or
// MUTATE would find no job and report success.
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

// observeIndex notes that clients were told of an index.
func (s *Server) observeIndex(index uint64) {
	for old := s.observedIndex.Load(); old < index && !s.observedIndex.CompareAndSwap(old, index); old = s.observedIndex.Load() {
	}
}

// callOnce makes a request once.
func (s *Server) callOnce(ctx context.Context, by caller, r apiRequest, number string) (err error) {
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
	req.Header.Set("Taskraft-Call", number)
	if r.in != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	w := httprecord.Call(s.cfg.API, req)
	switch {
	case w.Status == 0: // ctx has ended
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
