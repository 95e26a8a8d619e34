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
	"github.com/taskraft/taskraft/internal/explain/tasklife"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// menuItem is a link of the menu.
type menuItem struct {
	To, Text string
	Here     bool
}

// link is a menu item; a page below another shows that one as the present.
func link(page, name, to, text string) menuItem {
	return menuItem{to, text, page == name || above[page] == name}
}

// above has the list to which a page of one thing belongs.
var above = map[string]string{
	"task": "tasks", "queue": "queues", "batch": "batches", "broadcast": "broadcasts", "worker": "workers", "token": "tokens", "schedule": "schedules",
	"cause": "dead", "rerun": "tasks", "limits": "queues", "backfill": "schedules",
}

var functions = template.FuncMap{
	"link": link, "rows": rows, "amounts": quantity.FormatAmounts,
	"age": age, "clock": clock, "content": content, "duration": duration, "lower": strings.ToLower, "number": number,
	"short": short, "spared": spared, "span": span, "state": state, "upper": strings.ToUpper, "visible": visible, "percent": percent,
	"activities": tasklife.Activities, "ago": timestamppb.New, "since": func(t time.Time) string { return coarse(max(time.Since(t), 0)) },
	"usedAttempts": tasklife.UsedAttempts, "errorRows": errorRowsOf, "groupID": groupID, "headline": traceback.Summary, "lastAttempt": lastAttempt, "plural": plural, "size": func(n uint64) string { return quantity.FormatSize(int64(n)) }, "iso": iso, "moment": moment, "rfc": rfc,
	"answer": answer, "author": authorOf, "masterPage": masterPage, "plain": plain, "saved": func(list string) saveLinks { return saveAs(list, nil) }, "stamp": stamp, "tasksIn": tasksIn, "schedulePage": schedulePage,
}

// visible shows what a text holds that is not printed: control characters, among
// them those of terminals, and those that turn the direction of writing.
func visible(s string) string {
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

// short is visible, cut for a table.
func short(s string) string {
	const most = 120
	if n := utf8.RuneCountInString(s); n > most {
		s = string([]rune(s)[:most-1]) + "…"
	}
	return visible(strings.Join(strings.Fields(s), " "))
}

// content shows a payload or a result: JSON indented, other text as it is, and bytes
// in hexadecimal; the first 16 KiB.
func content(b []byte) string {
	const most = 16 << 10
	var out bytes.Buffer
	if len(b) <= most && json.Valid(b) && json.Indent(&out, b, "", "  ") == nil {
		return visible(out.String())
	}
	rest := ""
	if len(b) > most {
		rest = fmt.Sprintf("\n… and %d bytes more", len(b)-most)
		b = b[:most]
	}
	if utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 {
		return visible(string(b)) + rest
	}
	return hex.Dump(b[:min(len(b), 4096)]) + rest
}

// number is a whole number with its thousands apart.
func number(n any) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "\u202f" + s[i:]
	}
	return s
}

// span is a length of time as people write it.
func span(d time.Duration) string {
	switch d = max(d, 0); {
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
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

func duration(d *durationpb.Duration) string { return span(d.AsDuration()) }

// age is how long ago, or in how long.
func age(t *timestamppb.Timestamp) string {
	if t == nil {
		return "–"
	}
	d := time.Since(t.AsTime())
	if d < 0 {
		return "in " + coarse(-d)
	}
	return coarse(d) + " ago"
}

// coarse is a span that changes at most once a second.
func coarse(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%d s", d/time.Second)
	}
	return span(d)
}

func clock(t *timestamppb.Timestamp) string {
	if t == nil {
		return "–"
	}
	return t.AsTime().UTC().Format("2006-01-02 15:04:05.000 MST")
}

// rfc is a time for programs.
func rfc(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// moment is a time to the second.
func moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

func iso(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().UTC().Format(time.RFC3339Nano)
}

func state(s taskraftv1.TaskState) string { return strings.ToLower(s.String()) }

func percent(p *taskraftv1.Progress) int {
	return int(min(max(p.GetFraction(), 0), 1) * 100)
}

// plain is a name of the API as words.
func plain(s string) string { return strings.ToLower(strings.ReplaceAll(s, "_", " ")) }

// stamp is a time for a column: without the day if that is today.
func stamp(t *timestamppb.Timestamp) string {
	at := t.AsTime().UTC()
	if at.Format(time.DateOnly) == time.Now().UTC().Format(time.DateOnly) {
		return at.Format("15:04:05.000")
	}
	return at.Format("2 Jan 15:04:05")
}
