package worker

import "time"

func init() {
	rerunPatience = 50 * time.Millisecond
	overdueAfter = 300 * time.Millisecond
	secondRunDelay = 500 * time.Millisecond
}
