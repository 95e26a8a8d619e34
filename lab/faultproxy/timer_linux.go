package faultproxy

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timer waits on a timerfd. On Linux, Go's own timers round a wait up to a millisecond when the
// process is idle, which would double a delay of 0.5 ms.
type timer struct {
	fd   int
	file *os.File
}

func newTimer() (*timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return &timer{fd, os.NewFile(uintptr(fd), "timerfd")}, nil
}

// wait returns after d, which must be positive.
func (t *timer) wait(d time.Duration) error {
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return err
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

func (t *timer) close() { t.file.Close() }
