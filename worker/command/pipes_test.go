package command

import (
	"bytes"
	"io"
	"os/exec"
	"testing"
	"time"
)

type blockingWriter struct {
	until <-chan struct{}
	got   bytes.Buffer
}

func (w *blockingWriter) Write(p []byte) (int, error) {
	<-w.until
	return w.got.Write(p)
}

// A command can exit while the writer of its last output is blocked on the masters, for example
// during an election.
func TestBackpressureLongerThanPipeCloseTimeoutLosesNoOutput(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	released := make(chan struct{})
	out := &blockingWriter{until: released}
	cmd := &exec.Cmd{Stdout: out, Stderr: io.Discard}
	all, err := openPipes(cmd)
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(pipeCloseTimeout+pipeCloseTimeout/4, func() { close(released) })
	const size = 40 << 10 // more than one read, less than a pipe holds
	if _, err := cmd.Stdout.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	all.closeWriteEnds()
	if ended := all.drain(); !ended || out.got.Len() != size {
		t.Errorf("ended %v, with %d of %d bytes", ended, out.got.Len(), size)
	}
}
