package dashboard

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html/template"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/internal/explain/kindtext"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// menuItem is a link in a menu. Here marks the current item.
type menuItem struct {
	To, Text string
	Here     bool
}

// newMenuItem returns the menu item for the page called name. The item is current if page is that
// page, or a detail page below it.
func newMenuItem(page, name, to, text string) menuItem {
	return menuItem{to, text, page == name || parentPage[page] == name}
}

// parentPage maps each detail page to the list that it belongs to.
var parentPage = map[string]string{
	"task": "tasks", "queue": "queues", "batch": "batches", "broadcast": "broadcasts", "worker": "workers", "token": "tokens", "schedule": "schedules",
	"cause": "dead", "rerun": "tasks", "limits": "queues", "backfill": "schedules",
}

var templateFuncs = template.FuncMap{
	"newIntent": newIntent, "revision": formatRevision,
	"link": newMenuItem, "rows": newTaskRows, "amounts": quantity.FormatAmounts,
	"age": formatAge, "clock": formatTimestamp, "content": formatContent, "duration": formatProtoDuration, "lower": strings.ToLower, "number": formatNumber,
	"short": shortenText, "span": formatDuration, "state": stateName, "upper": strings.ToUpper, "visible": revealInvisible, "percent": progressPercent,
	"activities": timeline.Activities, "ago": timestamppb.New, "since": func(t time.Time) string { return formatCoarseDuration(max(time.Since(t), 0)) },
	"usedAttempts": timeline.UsedAttempts, "errorRows": newErrorRows, "groupID": groupID, "headline": traceback.Summary, "lastAttempt": lastAttempt, "waitReason": scheduled.ReasonOf, "plural": plural, "size": func(n uint64) string { return quantity.FormatSize(int64(n)) }, "iso": formatISOTimestamp, "moment": formatDateTime, "rfc": formatRFC3339,
	"failure": failureText, "snoozeMessage": snoozeMessage,
	"eventLabel": eventLabel, "holdLabel": holdLabel, "causeLabel": causeLabel, "reasonLabel": reasonLabel, "rejectionLabel": rejectionLabel, "countReachable": countReachable,
	"workerLimits": kindtext.WorkerLimits,
	"answer":       targetStateText, "author": parseAuthor, "masterPage": masterURL, "plain": formatEnumName, "saved": func(list string) downloadLinks { return newDownloadLinks(list, nil) }, "stamp": formatColumnTime, "tasksIn": newTaskListLink, "schedulePage": scheduleURL,
}

// revealInvisible replaces the unprintable characters in s with visible symbols. These are control
// characters, including terminal escapes, and format characters such as those that change the
// writing direction.
func revealInvisible(s string) string {
	hidden := func(r rune) bool {
		return r != '\n' && r != '\t' && (unicode.IsControl(r) || unicode.Is(unicode.Cf, r) || r == utf8.RuneError)
	}
	if !strings.ContainsFunc(s, hidden) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case !hidden(r):
			b.WriteRune(r)
		case r < 0x20:
			b.WriteRune('\u2400' + r)
		default:
			fmt.Fprintf(&b, "‹U+%04X›", r)
		}
	}
	return b.String()
}

// shortenText is like revealInvisible, but also truncates s and collapses its white space, for a
// table cell.
func shortenText(s string) string {
	const maxRunes = 120
	if n := utf8.RuneCountInString(s); n > maxRunes {
		s = string([]rune(s)[:maxRunes-1]) + "…"
	}
	return revealInvisible(strings.Join(strings.Fields(s), " "))
}

// formatContent formats the first 16 KiB of a payload or a result. It indents JSON, leaves other
// text as it is, and shows binary data as a hex dump.
func formatContent(b []byte) string {
	const maxBytes = 16 << 10
	var out bytes.Buffer
	if len(b) <= maxBytes && json.Valid(b) && json.Indent(&out, b, "", "  ") == nil {
		return revealInvisible(out.String())
	}
	rest := ""
	if len(b) > maxBytes {
		rest = "\n… and " + plural(len(b)-maxBytes, "byte") + " more"
		b = b[:maxBytes]
	}
	if utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 {
		return revealInvisible(string(b)) + rest
	}
	return hex.Dump(b[:min(len(b), 4096)]) + rest
}

// formatNumber formats an integer with narrow spaces as thousands separators.
func formatNumber(n any) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "\u202f" + s[i:]
	}
	return s
}

// formatDuration formats a duration with a precision that suits its size. A negative duration
// counts as zero.
func formatDuration(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < time.Millisecond:
		return d.Round(time.Microsecond).String()
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	case d < time.Hour:
		return fmt.Sprintf("%d min %d s", d/time.Minute, d%time.Minute/time.Second)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%d days", d.Round(24*time.Hour)/(24*time.Hour))
}

func formatProtoDuration(d *durationpb.Duration) string { return formatDuration(d.AsDuration()) }

// formatAge formats a time relative to now, as in "5 s ago" or "in 5 s".
func formatAge(t *timestamppb.Timestamp) string {
	if t == nil {
		return "–"
	}
	d := time.Since(t.AsTime())
	if d < 0 {
		return "in " + formatCoarseDuration(-d)
	}
	return formatCoarseDuration(d) + " ago"
}

// formatCoarseDuration is like formatDuration, but omits fractions of a second, so that the text
// changes at most once a second.
func formatCoarseDuration(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%d s", d/time.Second)
	}
	return formatDuration(d)
}

func formatTimestamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return "–"
	}
	return t.AsTime().UTC().Format("2006-01-02 15:04:05.000 MST")
}

// formatRFC3339 formats a time for scripts.
func formatRFC3339(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// formatDateTime formats a time to the second.
func formatDateTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

func formatISOTimestamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().UTC().Format(time.RFC3339Nano)
}

func stateName(s taskraftv1.TaskState) string { return strings.ToLower(s.String()) }

func progressPercent(p *taskraftv1.Progress) int {
	return int(min(max(p.GetFraction(), 0), 1) * 100)
}

// formatEnumName converts an upper-case name of the API to lower-case words.
func formatEnumName(s string) string { return strings.ToLower(strings.ReplaceAll(s, "_", " ")) }

// formatColumnTime formats a time for a table column. It omits the date if that is today.
func formatColumnTime(t *timestamppb.Timestamp) string {
	at := t.AsTime().UTC()
	if at.Format(time.DateOnly) == time.Now().UTC().Format(time.DateOnly) {
		return at.Format("15:04:05.000")
	}
	return at.Format("2 Jan 15:04:05")
}
