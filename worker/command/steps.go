package command

import (
	"context"
	"encoding/json"
	"net"
	"path/filepath"
	"sync"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/internal/command/stepport"
	"github.com/taskraft/taskraft/worker"
)

// stepServer serves the requests of one command and its descendants for the steps, inputs and
// published values of its task. `taskraft step` connects to its Unix socket, which belongs to the
// command's user.
type stepServer struct {
	ctx      context.Context // the handler's context
	listener net.Listener
	wg       sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	conns   map[net.Conn]struct{}
	running map[string]context.Context // contexts of the running steps, by step key
}

// maxSocketPathBytes is the longest Unix socket path that all systems accept. A long TMPDIR can
// exceed it.
const maxSocketPathBytes = 103

// startStepServer starts the stepServer of a command. If that fails it returns nil instead of an
// error, because the command may not need steps.
func (r *runner) startStepServer(ctx context.Context, runID string) *stepServer {
	path := workspaceDir(runID) + ".steps"
	if len(path) > maxSocketPathBytes {
		path = filepath.Join("/tmp", filepath.Base(path))
	}
	socket, err := listenPrivately(path)
	if err == nil {
		err = r.runAs.chown(path)
	}
	if err != nil {
		if socket != nil {
			_ = socket.Close()
		}
		r.log.Debug("failed to open the socket for steps, so the command cannot record any", "err", err)
		return nil
	}
	s := &stepServer{ctx: handlerinfo.WithPlainSteps(ctx, true), listener: socket, conns: make(map[net.Conn]struct{}), running: make(map[string]context.Context)}
	s.wg.Go(s.acceptLoop)
	return s
}

func (s *stepServer) environ() []string {
	if s == nil {
		return nil
	}
	return []string{stepport.SocketVariable + "=" + s.listener.Addr().String()}
}

func (s *stepServer) acceptLoop() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			return
		}
		s.mu.Lock()
		s.conns[conn] = struct{}{}
		s.mu.Unlock()
		s.wg.Go(func() {
			s.serve(conn)
			_ = conn.Close()
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.conns, conn)
		})
	}
}

// serve handles one request from the command: it runs a step, lists the inputs or publishes a
// value.
func (s *stepServer) serve(conn net.Conn) {
	in, out := json.NewDecoder(conn), json.NewEncoder(conn)
	var ask stepport.Ask
	if in.Decode(&ask) != nil {
		return
	}
	if ask.Inputs {
		sendInputs(s.ctx, out)
		return
	}
	if ask.Publish != nil {
		_ = out.Encode(s.publish(ask.Publish)) // the command may have exited
		return
	}
	executed := false
	left, err := worker.Step(s.ctx, ask.Step, func(ctx context.Context) (left stepport.Left, err error) {
		executed = true
		defer s.trackStep(ctx)()
		if err = out.Encode(stepport.Answer{Do: true, Key: worker.StepKey(ctx), Large: worker.HasLargeValues(ctx)}); err == nil {
			err = in.Decode(&left)
		}
		return left, err
	})
	answer := stepport.Answer{Done: true}
	switch {
	case err != nil:
		answer = stepport.Answer{Error: err.Error()}
	case !executed:
		answer.Left = &left
	}
	_ = out.Encode(answer) // the command may have exited
}

// trackStep records a running step until the returned function is called.
func (s *stepServer) trackStep(stepCtx context.Context) (leave func()) {
	key := worker.StepKey(stepCtx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[key] = stepCtx
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, key)
	}
}

// publish publishes a value. If the request comes from within a running step, it uses that step's
// context.
func (s *stepServer) publish(v *stepport.Value) stepport.Answer {
	s.mu.Lock()
	ctx, inStep := s.running[v.StepKey]
	s.mu.Unlock()
	if !inStep {
		ctx = s.ctx
	}
	if err := worker.Publish(ctx, v.Name, v.JSON); err != nil {
		return stepport.Answer{Error: err.Error()}
	}
	return stepport.Answer{Done: true}
}

// close stops the server and closes all connections. It is called when the command has exited. s
// may be nil.
func (s *stepServer) close() {
	if s == nil {
		return
	}
	_ = s.listener.Close()
	s.mu.Lock()
	for conn := range s.conns {
		_ = conn.Close()
	}
	s.mu.Unlock()
	s.wg.Wait()
}
