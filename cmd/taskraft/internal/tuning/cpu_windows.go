package tuning

import (
	"syscall"
	"time"
)

// CPUTime returns the user and kernel CPU time that this process has used.
func CPUTime() time.Duration {
	self, err := syscall.GetCurrentProcess()
	var created, exited, kernel, user syscall.Filetime
	if err != nil || syscall.GetProcessTimes(self, &created, &exited, &kernel, &user) != nil {
		return 0
	}
	return filetimeToDuration(kernel) + filetimeToDuration(user)
}

// filetimeToDuration converts a Filetime, which counts units of 100 ns.
func filetimeToDuration(t syscall.Filetime) time.Duration {
	return time.Duration(int64(t.HighDateTime)<<32|int64(t.LowDateTime)) * 100
}
