package zones

import (
	"os"
	"runtime"
	"strings"
	"time"
)

// UpdateLocal gives time.Local the rules of Load, if TZ or the link /etc/localtime names the host's
// zone. Call it before the program starts a goroutine.
func UpdateLocal() {
	if runtime.GOOS == "windows" {
		return
	}
	name, isSet := os.LookupEnv("TZ")
	if !isSet {
		name = LinkedName("/etc/localtime")
	}
	if name == "" || name == "Etc/UTC" {
		return
	}
	if zone, err := Load(strings.TrimPrefix(name, ":")); err == nil {
		time.Local = zone
	}
}

// LinkedName returns the name of the zone that a symbolic link such as /etc/localtime points to, or
// "" if the file is not a link into a tz database.
func LinkedName(link string) string {
	target, _ := os.Readlink(link) // the target is empty after an error
	_, name, _ := strings.Cut(target, "zoneinfo/")
	return name
}
