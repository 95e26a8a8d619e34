package command

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/taskraft/taskraft/internal/command/stepport"
	"github.com/taskraft/taskraft/worker"
)

// stepPort answers one program, and all that it starts, about the steps of its task: `taskraft step`
// asks there. Its name has the program's mark, which nobody else knows.
type stepPort struct {
	ctx    context.Context // the handler's
	socket net.Listener
	wg     sync.WaitGroup

	mu      sync.Mutex // guards the rest
	open    map[net.Conn]struct{}
	running map[string]context.Context // of the steps, by their keys
}

// maxSocketPath is the longest path of a Unix socket on all systems. A long TMPDIR exceeds it.
const maxSocketPath = 103

// openSteps makes the port of a program, nil if there can be none: the program may need none.
func (r *runner) openSteps(ctx context.Context, mark string) *stepPort {
	path := directoryOf(mark) + ".steps"
	if len(path) > maxSocketPath {
		path = filepath.Join("/tmp", filepath.Base(path))
	}
	socket, err := net.Listen("unix", path)
	if err == nil && r.as != nil { // the mark keeps others out
		err = os.Chmod(path, 0o666)
	}
	if err != nil {
		if socket != nil {
			_ = socket.Close()
		}
		r.log.Debug("programs cannot record steps", "err", err)
		return nil
	}
	p := &stepPort{ctx: ctx, socket: socket, open: make(map[net.Conn]struct{}), running: make(map[string]context.Context)}
	p.wg.Go(p.accept)
	return p
}

func (p *stepPort) environ() []string {
	if p == nil {
		return nil
	}
	return []string{stepport.SocketVariable + "=" + p.socket.Addr().String()}
}

func (p *stepPort) accept() {
	for {
		conn, err := p.socket.Accept()
		if err != nil {
			return
		}
		p.mu.Lock()
		p.open[conn] = struct{}{}
		p.mu.Unlock()
		p.wg.Go(func() {
			p.serve(conn)
			_ = conn.Close()
			p.mu.Lock()
			defer p.mu.Unlock()
			delete(p.open, conn)
		})
	}
}

// serve carries out one step with the program at the other end.
func (p *stepPort) serve(conn net.Conn) {
	in, out := json.NewDecoder(conn), json.NewEncoder(conn)
	var ask stepport.Ask
	if in.Decode(&ask) != nil {
		return
	}
	if ask.Inputs {
		sendInputs(p.ctx, out)
		return
	}
	if ask.Publish != nil {
		_ = out.Encode(p.publish(ask.Publish)) // a program that has gone needs no answer
		return
	}
	did := false
	left, err := worker.Step(p.ctx, ask.Step, func(ctx context.Context) (left stepport.Left, err error) {
		did = true
		defer p.enter(ctx)()
		if err = out.Encode(stepport.Answer{Do: true, Key: worker.StepKey(ctx), Large: worker.HasLargeValues(ctx)}); err == nil {
			err = in.Decode(&left)
		}
		return left, err
	})
	answer := stepport.Answer{Done: true}
	switch {
	case err != nil:
		answer = stepport.Answer{Error: err.Error()}
	case !did:
		answer.Left = &left
	}
	_ = out.Encode(answer) // a program that has gone needs none
}

// enter lists a running step until the returned function is called.
func (p *stepPort) enter(step context.Context) (leave func()) {
	key := worker.StepKey(step)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running[key] = step
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.running, key)
	}
}

// publish publishes a value, inside the step that the program is a part of.
func (p *stepPort) publish(v *stepport.Value) stepport.Answer {
	p.mu.Lock()
	ctx, inStep := p.running[v.StepKey]
	p.mu.Unlock()
	if !inStep {
		ctx = p.ctx
	}
	if err := worker.Publish(ctx, v.Name, v.JSON); err != nil {
		return stepport.Answer{Error: err.Error()}
	}
	return stepport.Answer{Done: true}
}

// close hangs up on all that still ask: the program has ended.
func (p *stepPort) close() {
	if p == nil {
		return
	}
	_ = p.socket.Close()
	p.mu.Lock()
	for conn := range p.open {
		_ = conn.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}
