package tuning

import (
	"syscall"
	"time"
)

// CPUTime is what this process has used.
func CPUTime() time.Duration {
	self, err := syscall.GetCurrentProcess()
	var created, exited, kernel, user syscall.Filetime
	if err != nil || syscall.GetProcessTimes(self, &created, &exited, &kernel, &user) != nil {
		return 0
	}
	return filetimeToDuration(kernel) + filetimeToDuration(user)
}

// filetimeToDuration are 100 ns each.
func filetimeToDuration(t syscall.Filetime) time.Duration {
	return time.Duration(int64(t.HighDateTime)<<32|int64(t.LowDateTime)) * 100
}
