package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	startTimeout = 30 * time.Second
	stopTimeout  = 20 * time.Second
	pollInterval = 10 * time.Millisecond
)

// findProgram looks for a program in PATH and then in dirs, which may be glob patterns such as
// /usr/lib/postgresql/*/bin. If a pattern has several matches, the last in lexical order wins.
func findProgram(name string, dirs ...string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	for _, dir := range dirs {
		found, err := filepath.Glob(filepath.Join(dir, name))
		if err != nil {
			return "", err
		}
		if len(found) > 0 {
			return slices.Max(found), nil
		}
	}
	return "", fmt.Errorf("%s: %w", name, ErrUnavailable)
}

func loopbackAddr(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// daemon is a peer's server that runs as one process on one port.
type daemon struct {
	process *localcluster.Process
	addr    string
}

// start runs path with the arguments that args returns for a free port, and
// waits until something listens there.
func (d *daemon) start(ctx context.Context, dir, path string, args func(port int) []string) error {
	ports, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	d.addr = loopbackAddr(ports[0])
	name := filepath.Base(path)
	d.process, err = localcluster.Start(localcluster.Spec{
		Name: name, Path: path, Args: args(ports[0]), Dir: dir, Log: filepath.Join(dir, name+".log"),
	})
	if err != nil {
		return err
	}
	return d.waitUntilListening(ctx, startTimeout)
}

func (d *daemon) waitUntilListening(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := localcluster.Poll(ctx, pollInterval, d.process.Name()+" listens", func() bool {
		if !d.process.Running() {
			return true
		}
		conn, err := net.Dial("tcp", d.addr)
		if err != nil {
			return false
		}
		return conn.Close() == nil
	})
	if err == nil && !d.process.Running() {
		err = fmt.Errorf("%s ended at once: %s", d.process.Name(), d.process.Exit())
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, d.process.LogTail(2<<10))
	}
	return nil
}

// PIDs returns the server's process id.
func (d *daemon) PIDs() []int { return []int{d.process.PID()} }

func (d *daemon) stop() error {
	if d.process == nil || !d.process.Running() {
		return nil
	}
	return d.process.Stop(stopTimeout)
}

// mkdir makes a directory below dir.
func mkdir(dir, name string) (string, error) {
	path := filepath.Join(dir, name)
	return path, os.Mkdir(path, 0o755)
}

// retryUntilSuccess retries call until it succeeds or ctx is done.
func retryUntilSuccess(ctx context.Context, description string, call func() error) error {
	var lastErr error
	err := localcluster.Poll(ctx, 10*pollInterval, description, func() bool {
		lastErr = call()
		return lastErr == nil
	})
	return errors.Join(err, lastErr)
}
