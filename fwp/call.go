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
	// patience is how long a command may look for a leader: the libraries wait for five seconds.
	patience = 4500 * time.Millisecond
	// again is the pause before a call is repeated.
	again = 20 * time.Millisecond
)

// request is a call of the API. Each is safe to repeat.
type request struct {
	method, path string
	in, out      proto.Message // nil: none
}

func apiCall(method, path string, in, out proto.Message) request {
	return request{method: method, path: path, in: in, out: out}
}

// problem is how the API refuses a call.
type problem struct {
	Reason string `json:"reason"`
	Detail string `json:"detail"`
}

func (p *problem) Error() string { return p.Reason + ": " + p.Detail }

// reasonOf returns the reason of a problem, and "" for other errors.
func reasonOf(err error) string {
	if p, ok := errors.AsType[*problem](err); ok {
		return p.Reason
	}
	return ""
}

// elsewhere reports whether another try may succeed: on the next leader, or a little later.
func (p *problem) elsewhere() bool {
	switch p.Reason {
	case reason.NotLeader, reason.NoLeader, reason.Stopping, reason.OutcomeUnknown, reason.Overloaded:
		return true
	}
	return false
}

// outdated reports whether a poll found another session, or another poll, than it began with.
func (p *problem) outdated() bool {
	return p.Reason == reason.NoSession || p.Reason == reason.StreamReplaced
}

// call makes a request until it has an answer. The number of the call lets the cluster recognize a repeat.
func (s *Server) call(ctx context.Context, by caller, r request) error {
	number := s.numbers.Take()
	defer s.numbers.Put(number)
	for {
		err := s.try(ctx, by, r, callpool.FormatHeader(number))
		p, isProblem := errors.AsType[*problem](err)
		if err == nil || isProblem && !p.elsewhere() {
			return err
		}
		callpool.MarkRetry(number)
		select {
		case <-time.After(again):
		case <-ctx.Done():
			if isProblem {
				return err
			}
			return ctx.Err()
		}
	}
}

// read calls f with a client's view of this master's table as it is.
func (s *Server) read(ctx context.Context, scope stateview.Scope, f func(stateview.View)) error {
	return s.readFrom(ctx, scope, 0, f)
}

// readTold calls f with this master's table once that shows all that its clients were told. A master that
// follows hears of the newest entries with those that come next, which takes some time; one that is cut off never does.
func (s *Server) readTold(ctx context.Context, scope stateview.Scope, f func(stateview.View)) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := s.awaitRestore(ctx); err != nil {
		return err
	}
	return s.readFrom(ctx, scope, s.told.Load(), f)
}

func (s *Server) readFrom(ctx context.Context, scope stateview.Scope, index uint64, f func(stateview.View)) error {
	if !s.cfg.Node.CaughtUp() { // queue settings, jobs and workers may be an hour old
		if err := s.catchUp(ctx); err != nil {
			return err
		}
	}
	_, err := scope.Read(ctx, s.cfg.Node, index, f)
	if err != nil {
		return fmt.Errorf("read the table: %w", err)
	}
	return nil
}

// catchUp waits until this master's table has everything that any client was told.
func (s *Server) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := s.awaitRestore(ctx); err != nil {
		return err
	}
	if s.cfg.Node.CatchUp(ctx) != nil {
		return &problem{Reason: reason.NoLeader, Detail: "this master has not caught up with a leader: send the command again"}
	}
	return nil
}

// awaitRestore waits for an expected restore. Until then the table is empty, and a command such as ACK or
// MUTATE would find no job and report success.
func (s *Server) awaitRestore(ctx context.Context) error {
	for s.cfg.Node.AwaitsRestore() {
		select {
		case <-time.After(again):
		case <-ctx.Done():
			return &problem{Reason: reason.NoLeader, Detail: "the cluster is waiting for a backup to be restored: send the command again"}
		}
	}
	return nil
}

// tell notes that clients were told of an index.
func (s *Server) tell(index uint64) {
	for was := s.told.Load(); was < index && !s.told.CompareAndSwap(was, index); was = s.told.Load() {
	}
}

// try makes a request once.
func (s *Server) try(ctx context.Context, by caller, r request, number string) (err error) {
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
		return &problem{Reason: reason.NoLeader, Detail: "no leader was found in time: send the command again"}
	case w.Header.Get("Taskraft-Reason") != "":
		p := new(problem)
		if err := json.Unmarshal(w.Body.Bytes(), p); err != nil {
			return fmt.Errorf("read a refusal: %w", err)
		}
		return p
	}
	if index, err := strconv.ParseUint(w.Header.Get("Taskraft-Index"), 10, 64); err == nil {
		s.tell(index)
	}
	if r.out == nil {
		return nil
	}
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(w.Body.Bytes(), r.out)
}
