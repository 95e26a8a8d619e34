package worker

import "time"

// Shorten the delays that tests wait for.
func init() {
	stallTimeout = 2 * time.Second
	taskWaitWarningDelay = 100 * time.Millisecond
}
