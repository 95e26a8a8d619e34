package phrase

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// ArchiveRetention describes the archive's retention period in a sentence. Zero means that the
// archive is off.
func ArchiveRetention(retain time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case retain == 0:
		return "the archive is off: taskraft cluster retention --archive 30d turns it on"
	case retain%day == 0:
		return "the archive keeps tasks for " + Plural(int(retain/day), "day") + " after they finish"
	}
	return "the archive keeps tasks for " + settings.ShortDuration(retain) + " after they finish"
}

// YesNo formats a boolean as "yes" or "no".
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// Plural returns a count with its noun, as in "2 tasks".
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Quoted returns s in double quotes with Go's escapes, for messages and for the Got of a
// settings.Problem.
func Quoted(s string) string { return fmt.Sprintf("%q", s) }

// Since formats the time that has passed since at.
func Since(now time.Time, at *timestamppb.Timestamp) string {
	if at == nil {
		return ""
	}
	d := now.Sub(at.AsTime()).Truncate(time.Second)
	if d <= 0 {
		return "0s"
	}
	return show.Duration(d)
}

// NonZero formats a number, and 0 as an empty string.
func NonZero(n uint64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(n, 10)
}

// Timestamp formats a time in the local time zone, or returns "" if at is nil.
func Timestamp(at *timestamppb.Timestamp) string {
	if at == nil {
		return ""
	}
	return at.AsTime().Local().Format("2006-01-02 15:04:05.000 MST")
}

// LabelText formats labels as k=v,…, sorted by key.
func LabelText(labels map[string]string) string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		out = append(out, key+"="+labels[key])
	}
	return strings.Join(out, ",")
}

// Mebibytes formats a size in MiB, with one decimal place.
func Mebibytes(bytes int64) string { return fmt.Sprintf("%.1fMiB", float64(bytes)/(1<<20)) }
