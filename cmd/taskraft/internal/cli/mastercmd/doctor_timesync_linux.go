package mastercmd

import "golang.org/x/sys/unix"

// clockSynchronized reports whether the kernel considers its clock synchronized, as by NTP. known
// is false if the query fails.
func clockSynchronized() (synchronized, known bool) {
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	return state != unix.TIME_ERROR, err == nil
}
