//go:build unix

package submitcmd

import (
	"errors"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// pipeHasData waits up to timeout for data in a pipe, without consuming the data.
func pipeHasData(f *os.File, timeout time.Duration) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, int(timeout.Milliseconds()))
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Poll(fds, int(timeout.Milliseconds()))
	}
	if err != nil || fds[0].Revents&unix.POLLIN == 0 {
		return false
	}
	info, err := f.Stat() // systems other than Linux also report EOF as readable, but Stat gives the pipe's size
	return runtime.GOOS == "linux" || (err == nil && info.Size() > 0)
}
