package command

import (
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"time"
)

const (
	// pipeCloseTimeout is how long the output may stay open after the program has ended.
	pipeCloseTimeout = 2 * time.Second
	// pipeCapacity is the most that a program can leave in a pipe: Linux's default limit.
	pipeCapacity     = 1 << 20
	pipePollInterval = 50 * time.Millisecond
)

// outputPipe copies one output stream of a program. os/exec would close it after a fixed delay, and so lose the
// end of the output while the writer waits for the masters.
type outputPipe struct {
	r, w    *os.File
	to      io.Writer
	writing atomic.Bool
	copied  atomic.Int64
	done    chan struct{}
}

// outputPipes are the standard output and standard error of a program.
type outputPipes []*outputPipe

// openPipes puts pipes between a command and its writers.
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

// closeWriteEnds closes the ends that the program has by now, if it has started.
func (all outputPipes) closeWriteEnds() {
	for _, p := range all {
		_ = p.w.Close()
	}
}

// drain copies what an ended program has left, and closes the pipes. It reports false if another process has
// kept one open for pipeCloseTimeout. Time in which a writer holds up the program's own output does not count.
func (all outputPipes) drain() (reachedEOF bool) {
	reachedEOF = true
	remaining := pipeCloseTimeout
	for _, p := range all {
		ownOutputEnd := p.copied.Load() + 2*pipeCapacity
		for !isClosedWithin(p.done, pipePollInterval) {
			if p.writing.Load() && p.copied.Load() < ownOutputEnd {
				remaining = max(remaining, 4*pipePollInterval)
			} else if remaining -= pipePollInterval; remaining <= 0 {
				reachedEOF = false
				break
			}
		}
		_ = p.r.Close()
		<-p.done
	}
	return reachedEOF
}
