package dashboard

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// healthBanner is the banner above every page. It has the findings of `taskraft cluster health`,
// the most severe first.
type healthBanner struct {
	Shown      []bannerFinding // only the first findings, because a thousand queues may lack a worker
	Bad, Notes int             // the total numbers of problems and notes
}

// maxBannerFindings is the number of findings that a banner shows.
const maxBannerFindings = 20

// bannerFinding is a finding with its impact, and a link to the page where a user can act on it.
type bannerFinding struct {
	Bad   bool   // a problem, not only a note
	Text  string // the description of the problem or note
	Means string // what the finding means for tasks
	Do    []advicePart
	// Internals has the finding in the terms of the cluster's operators, if the fields Text and Means
	// are in plainer words. The page collapses it, together with the advice.
	Internals string
	To, At    string // the URL and label of the link
	// Key identifies the finding, so that the browser can remember that the user has dismissed it.
	// It stays the same when numbers in the text change.
	Key string
}

// findingPart is a part of a finding's text, and the time that follows that part, if any.
type findingPart struct {
	Text string
	Time *time.Time
}

// findingTimePattern matches a time as package healthcheck writes it. The leading space excludes a
// time inside of a name.
var findingTimePattern = regexp.MustCompile(` \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ`)

// TextParts splits the finding's text at its times, so that the page can show them in the viewer's
// zone. A time in quotes is part of a user's text, and stays as it is.
func (f bannerFinding) TextParts() []findingPart {
	var parts []findingPart
	start := 0
	for _, at := range findingTimePattern.FindAllStringIndex(f.Text, -1) {
		t, err := time.Parse(time.RFC3339, f.Text[at[0]+1:at[1]])
		before := strings.NewReplacer(`\\`, "", `\"`, "").Replace(f.Text[:at[0]])
		if err != nil || strings.Count(before, `"`)%2 == 1 {
			continue
		}
		parts = append(parts, findingPart{f.Text[start : at[0]+1], &t})
		start = at[1]
	}
	return append(parts, findingPart{Text: f.Text[start:]})
}

// Others describes how many findings there are besides the first.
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

// More returns the number of findings that are not shown.
func (t healthBanner) More() int { return t.Bad + t.Notes - len(t.Shown) }

// newHealthBanner returns the banner with the findings that a viewer may see. It is empty before
// the first snapshot. Every token may see the status of the masters.
func newHealthBanner(s *healthSnapshot, who viewer) healthBanner {
	if s == nil {
		return healthBanner{}
	}
	var t healthBanner
	scope := stateview.For(who.caller, rights.Watch)
	for _, f := range s.rankedFindings() {
		if f.needsWatchRole && !scope.Queue(f.Queue) {
			continue
		}
		if len(t.Shown) < maxBannerFindings {
			t.Shown = append(t.Shown, describeFinding(*f.Finding, f.isBad))
		}
		if f.isBad {
			t.Bad++
		} else {
			t.Notes++
		}
	}
	return t
}

// rankedFinding is a finding with the facts that decide whether and where a banner shows it.
type rankedFinding struct {
	*healthcheck.Finding
	rank           int
	isBad          bool
	needsWatchRole bool // for the finding's queue, or for all queues if it has none
}

// rankedFindings returns the problems before the notes, and each of them by rank. It sorts them
// once, because every page has a banner, and every queue can have a finding.
func (s *healthSnapshot) rankedFindings() []rankedFinding {
	s.rankOnce.Do(func() {
		var problems, notes []rankedFinding
		for i, f := range s.results.Findings {
			m := lookupImpact(f)
			r := rankedFinding{
				Finding: &s.results.Findings[i], rank: m.rank, isBad: f.Severity == healthcheck.Problem || f.Check == healthcheck.StuckWorker,
				needsWatchRole: f.Queue != "" || strings.HasPrefix(m.linkURL, workersPath),
			}
			if r.isBad {
				problems = append(problems, r)
			} else {
				notes = append(notes, r)
			}
		}
		for _, group := range [][]rankedFinding{problems, notes} {
			slices.SortStableFunc(group, func(a, b rankedFinding) int { return a.rank - b.rank })
			s.ranked = append(s.ranked, group...)
		}
	})
	return s.ranked
}

func describeFinding(f healthcheck.Finding, isBad bool) bannerFinding {
	m := lookupImpact(f)
	a := bannerFinding{
		Bad: isBad, Text: capitalize(f.Text), Means: m.explanation, Do: splitCommands(capitalize(cmp.Or(adviceByCheck[f.Check], f.Do))),
		To: m.linkURL, At: m.linkText, Key: f.Check + " " + f.Who + " " + f.Queue,
	}
	if f.Who != "" {
		a.Text = f.Who + " " + f.Text
	}
	if plain, ok := lookupPlainWording(f); ok {
		a.Internals = a.Text + ". " + a.Means
		a.Means = plain.means
		if plain.fact != "" {
			a.Text = capitalize(plain.fact)
		}
		if plain.fact != "" && f.Who != "" {
			a.Text = f.Who + " " + plain.fact
		}
	}
	return a
}

// advicePart is a part of a finding's advice: plain text, or a command to copy.
type advicePart struct {
	Text string
	Code bool
}

var commandLinePattern = regexp.MustCompile(`taskraft( [A-Za-z0-9_.-]+)+`)

// splitCommands splits a text into plain parts and taskraft command lines.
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

// capitalize converts the first letter of a sentence to upper case, unless the sentence starts with
// a command.
func capitalize(s string) string {
	if strings.HasPrefix(s, "taskraft ") {
		return s
	}
	r, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(r)) + s[n:]
}

// renderBanner returns the HTML of the health banner and the alerts.
func (h *Handler) renderBanner(s *healthSnapshot, who viewer) string {
	var buf bytes.Buffer
	if err := templates["error"]().ExecuteTemplate(&buf, "trouble", &pageView{Trouble: newHealthBanner(s, who), Alerts: visibleAlerts(s, who)}); err != nil {
		h.cfg.Logger.Error("failed to render page", "page", "trouble", "err", err)
	}
	return buf.String()
}

// liveBannerState remembers the health banner that was last sent over a page's event stream, so
// that an unchanged banner is not sent again.
type liveBannerState struct {
	snapshot *healthSnapshot
	html     string
	hasSent  bool
}

// sendBanner sends the banner to a page's event stream if it has changed. It also sends it on the
// first call, because the page may have been rendered from an older snapshot.
func (h *Handler) sendBanner(w io.Writer, who viewer, b *liveBannerState) {
	latest, _, _ := h.health.peek()
	if b.hasSent && latest == b.snapshot {
		return
	}
	b.snapshot = latest
	if text := h.renderBanner(latest, who); !b.hasSent || text != b.html {
		b.html, b.hasSent = text, true
		data, _ := json.Marshal(text)                               // cannot fail for a string
		_, _ = fmt.Fprintf(w, "event: trouble\ndata: %s\n\n", data) // Flush reports any error
	}
}
