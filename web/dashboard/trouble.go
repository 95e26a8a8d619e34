package dashboard

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/explain/findings"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// healthBanner is what stands above every page: the findings of `taskraft cluster health`, worst first.
type healthBanner struct {
	Shown      []bannerFinding // the first of them: a thousand queues may lack a worker
	Bad, Notes int             // how many there are
}

// maxBannerFindings are at most on a page.
const maxBannerFindings = 20

// bannerFinding is one of them, with what it means, and the page on which one can act.
type bannerFinding struct {
	Bad    bool   // a problem; else a note
	Text   string // what is so
	Means  string // for the tasks
	Do     []advicePart
	To, At string // address and name of the page
	rank   int
	Key    string // the same as long as it is the same trouble, whatever its figures
}

// Others says how many there are besides the first.
func (t healthBanner) Others() string {
	if t.Shown[0].Bad {
		t.Bad--
	} else {
		t.Notes--
	}
	var parts []string
	if t.Bad > 0 {
		parts = append(parts, plural(t.Bad, "problem"))
	}
	if t.Notes > 0 {
		parts = append(parts, plural(t.Notes, "note"))
	}
	return strings.Join(parts, " and ")
}

// More is how many are not shown.
func (t healthBanner) More() int { return t.Bad + t.Notes - len(t.Shown) }

// newHealthBanner returns the troubles that a viewer may see, none before the first sight. Every token may see
// the status of the masters.
func newHealthBanner(s *healthSnapshot, who viewer) healthBanner {
	if s == nil {
		return healthBanner{}
	}
	var t healthBanner
	for _, f := range s.results.Findings {
		m := lookupImpact(f)
		if (f.Queue != "" || f.Check == "workers") && !stateview.For(who.caller, rights.Watch).Queue(f.Queue) {
			continue
		}
		a := bannerFinding{rank: m.rank, Bad: f.Severity == findings.Problem, Text: f.Text, Means: m.explanation, Do: splitCommands(capitalize(f.Do)), To: m.linkURL, At: m.linkText, Key: f.Check + " " + f.Who + " " + f.Queue}
		if f.Who != "" {
			a.Text = f.Who + " " + f.Text
		} else {
			a.Text = capitalize(f.Text)
		}
		t.Shown = append(t.Shown, a)
		if a.Bad {
			t.Bad++
		} else {
			t.Notes++
		}
	}
	slices.SortStableFunc(t.Shown, func(a, b bannerFinding) int { return a.rank - b.rank })
	t.Shown = t.Shown[:min(len(t.Shown), maxBannerFindings)]
	return t
}

// advicePart is some text, or a command to copy.
type advicePart struct {
	Text string
	Code bool
}

var commandLinePattern = regexp.MustCompile(`taskraft( [A-Za-z0-9_.-]+)+`)

// splitCommands finds the commands in a text.
func splitCommands(s string) []advicePart {
	var out []advicePart
	for s != "" {
		at := commandLinePattern.FindStringIndex(s)
		if at == nil {
			return append(out, advicePart{Text: s})
		}
		if at[0] > 0 {
			out = append(out, advicePart{Text: s[:at[0]]})
		}
		out = append(out, advicePart{s[at[0]:at[1]], true})
		s = s[at[1]:]
	}
	return out
}

// capitalize begins a sentence, unless it begins with a command.
func capitalize(s string) string {
	if strings.HasPrefix(s, "taskraft ") {
		return s
	}
	r, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(r)) + s[n:]
}

// renderBanner writes the part of a page that tells of troubles.
func (h *Handler) renderBanner(s *healthSnapshot, who viewer) string {
	var buf bytes.Buffer
	if err := templates["error"]().ExecuteTemplate(&buf, "trouble", &pageView{Trouble: newHealthBanner(s, who), Alerts: visibleAlerts(s, who)}); err != nil {
		h.cfg.Logger.Error("page not written", "page", "trouble", "err", err)
	}
	return buf.String()
}

// sentBanner is what an open page has been told of troubles.
type sentBanner struct {
	snapshot *healthSnapshot
	html     string
	sent     bool
}

// sendBanner sends a page the banner when it is another one, and at first: the page may be older.
func (h *Handler) sendBanner(w io.Writer, who viewer, b *sentBanner) {
	latest, _, _ := h.health.peek()
	if b.sent && latest == b.snapshot {
		return
	}
	b.snapshot = latest
	if text := h.renderBanner(latest, who); !b.sent || text != b.html {
		b.html, b.sent = text, true
		data, _ := json.Marshal(text)                               // a text always encodes
		_, _ = fmt.Fprintf(w, "event: trouble\ndata: %s\n\n", data) // Flush has the error
	}
}
