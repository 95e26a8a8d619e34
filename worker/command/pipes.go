package command

import (
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"time"
)

const (
	// pipeCloseTimeout is how long an output pipe may stay open after the command has exited.
	pipeCloseTimeout = 2 * time.Second
	// pipeCapacity is the most data that a command can leave in a pipe, which is Linux's default
	// limit.
	pipeCapacity     = 1 << 20
	pipePollInterval = 50 * time.Millisecond
)

// outputPipe copies one output stream of a command to a writer. The pipes of os/exec are closed
// after a fixed delay, which would lose the end of the output while the writer is blocked on the
// masters.
type outputPipe struct {
	r, w    *os.File
	to      io.Writer
	writing atomic.Bool
	copied  atomic.Int64
	done    chan struct{}
}

// outputPipes are the pipes for a command's standard output and standard error.
type outputPipes []*outputPipe

// openPipes replaces the Stdout and Stderr of cmd with pipes, and starts copying from them to the
// original writers.
func openPipes(cmd *exec.Cmd) (outputPipes, error) {
	var all outputPipes
	for _, stream := range []*io.Writer{&cmd.Stdout, &cmd.Stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			all.closeWriteEnds()
			all.drain()
			return nil, err
		}
		p := &outputPipe{r: r, w: w, to: *stream, done: make(chan struct{})}
		all, *stream = append(all, p), w
		go func() {
			defer close(p.done)
			_, _ = io.Copy(p, r) // it fails only when drain closes the pipe
		}()
	}
	return all, nil
}

func (p *outputPipe) Write(b []byte) (int, error) {
	p.writing.Store(true)
	defer p.writing.Store(false)
	defer p.copied.Add(int64(len(b)))
	return p.to.Write(b)
}

// closeWriteEnds closes the worker's copies of the write ends. A command that has started has its
// own.
func (all outputPipes) closeWriteEnds() {
	for _, p := range all {
		_ = p.w.Close()
	}
}

// drain copies the remaining output of a command that has exited, and closes the pipes. It returns
// false if another process has kept a pipe open for pipeCloseTimeout. Time during which the writer
// blocks on the command's own output does not count.
func (all outputPipes) drain() (reachedEOF bool) {
	reachedEOF = true
	remaining := pipeCloseTimeout
	for _, p := range all {
		ownOutputEnd := p.copied.Load() + 2*pipeCapacity
		for !isClosedWithin(p.done, pipePollInterval) {
			if p.writing.Load() && p.copied.Load() < ownOutputEnd {
				remaining = max(remaining, 4*pipePollInterval)
			} else {
				remaining -= pipePollInterval
				if remaining <= 0 {
					reachedEOF = false
					break
				}
			}
		}
		_ = p.r.Close()
		<-p.done
	}
	return reachedEOF
}
