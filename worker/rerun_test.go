package worker

import "time"

func init() {
	rerunPatience = 50 * time.Millisecond
	secondRunDelay = 500 * time.Millisecond
}
