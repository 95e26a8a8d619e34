package rpc

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/internal/input/suggest"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/internal/textsearch"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxFilterBytes = 4096

// filterTerms lists all terms of a filter except label.KEY=.
var filterTerms = []string{
	"state=", "queue=", "kind=", "batch=", "worker=", "waits_for=", "error=", "time>=", "time<", "since=", "until=", "id>=", "id<=",
	"text=", "unique=", "request_id=", "archived=", "scheduled_for=", selectionTerm,
}

// termAliases maps the names that the CLI's flags use to the equivalent terms.
var termAliases = map[string]string{"since=": "time>=", "until=": "time<"}

// taskFilter is a parsed filter. The embedded TaskFilter has the terms that the state machine has
// indexes for, and the other fields have the remaining terms.
type taskFilter struct {
	*fsmpb.TaskFilter
	text      *textsearch.Needle // nil if the filter has no text term
	uniqueKey fsm.KeyQuery
	requestID string
	archived  *bool       // nil matches tasks both in the state and in the archive
	selection idSelection // nil if the filter has no selection term

	// termTexts lists the filter's terms. The term of a label has no name.
	termTexts []writtenTerm

	withoutKind bool // only tasks whose kind is empty match; see deadTaskFilter
}

// writtenTerm is a term of a filter as it was written.
type writtenTerm struct{ name, text string }

// needsScan reports whether the filter has a term that requires reading each task.
func (f *taskFilter) needsScan() bool {
	return f.text != nil || f.uniqueKey.Key != "" || f.requestID != ""
}

// parseFilter parses a filter expression. It consists of terms that are separated by whitespace or
// AND, all of which must match:
//
//	state=READY,RUNNING queue=mail kind=send label.tenant=7 batch=3 worker=w1 waits_for=approve
//	error=9a3f01c2d4e5b687 time>=2026-01-31T09:00:00Z time<1h id>=1000 id<=2000
//	text="no such host" unique=order-17 request_id=7f3a archived=false scheduled_for=retry
//
// A value or a label's key may be in double quotes, with Go's escapes, or in single quotes, without
// escapes. since= and until= are aliases of time>= and time<. A duration as a time means that long
// ago.
func (v *violations) parseFilter(s string) *taskFilter {
	out := &taskFilter{TaskFilter: new(fsmpb.TaskFilter)}
	if n := len(s) - selectionLength(s); n > maxFilterBytes {
		v.add("filter", "got %d bytes, want at most %d", n, maxFilterBytes)
		return out
	}
	if !utf8.ValidString(s) {
		v.add("filter", "got %s, want UTF-8", quoted(s))
		return out
	}
	p := filterParser{rest: s, out: out}
	for more, err := p.nextTerm(); more || err != nil; more, err = p.nextTerm() {
		start := p.rest
		var name string
		if err == nil {
			name, err = p.parseTerm()
		}
		if err != nil {
			v.add("filter", "%v", err)
			return out
		}
		out.termTexts = append(out.termTexts, writtenTerm{name, start[:len(start)-len(p.rest)]})
	}
	out.selection.restrict(out.TaskFilter)
	return out
}

// filterParser parses a filter expression from left to right.
type filterParser struct {
	rest      string
	out       *taskFilter
	numTerms  int
	seenTerms []string // names of the terms so far, which must not repeat
}

// nextTerm advances to the next term, and reports whether there is one. It rejects an AND without a
// term on both sides: the gap may come from an unset variable, and without that term more tasks
// would match.
func (p *filterParser) nextTerm() (more bool, err error) {
	p.rest = strings.TrimLeft(p.rest, filterSpaces)
	if after, and := cutAnd(p.rest); and {
		_, again := cutAnd(after)
		if p.numTerms == 0 || after == "" || again {
			return false, errors.New("AND: want a term on each side")
		}
		p.rest = after
	}
	p.numTerms++
	return p.rest != "", nil
}

const filterSpaces = " \t\n"

// cutAnd removes the word AND and the whitespace after it from the start of s, and reports whether
// the word was there.
func cutAnd(s string) (after string, ok bool) {
	const and = "AND"
	if len(s) < len(and) || !strings.EqualFold(s[:len(and)], and) {
		return s, false
	}
	after = strings.TrimLeft(s[len(and):], filterSpaces)
	return after, after == "" || len(after) < len(s)-len(and)
}

// parseTerm parses one term and adds its condition to p.out. It returns the name of the term with its
// operator, or "" for a label.
func (p *filterParser) parseTerm() (string, error) {
	termText, _, _ := strings.Cut(p.rest, " ")
	if after, ok := strings.CutPrefix(p.rest, "label."); ok {
		p.rest = after
		key, err := p.readWord("=")
		if err != nil {
			return "", err
		}
		return "", p.parseLabel(termText, key)
	}
	i := strings.IndexAny(p.rest, "=<> ")
	if i < 0 || p.rest[i] == ' ' {
		return "", fmt.Errorf("term %s: want name=value, as in state=READY", quoted(termText))
	}
	name, op := p.rest[:i], p.rest[i:i+1]
	p.rest = p.rest[i+1:]
	if after, ok := strings.CutPrefix(p.rest, "="); ok { // == is accepted as =
		op, p.rest = strings.TrimSuffix(op, "=")+"=", after
	}
	value, err := p.readWord(filterSpaces)
	if err != nil {
		return "", err
	}
	name += op
	if other, ok := termAliases[name]; ok {
		name = other
	}
	if value == "" {
		return "", fmt.Errorf("term %s: want a value", quoted(termText))
	}
	if slices.Contains(p.seenTerms, name) {
		return "", fmt.Errorf("term %s: %s appears twice", quoted(termText), name)
	}
	p.seenTerms = append(p.seenTerms, name)
	return name, p.setCondition(termText, name, value)
}

// readWord reads a quoted string, or unquoted text up to one of the delimiters.
func (p *filterParser) readWord(delimiters string) (string, error) {
	switch first, _ := utf8.DecodeRuneInString(p.rest); first {
	case '"':
		q, err := strconv.QuotedPrefix(p.rest)
		if err != nil {
			return "", fmt.Errorf("%s: unterminated quote", quoted(p.rest))
		}
		p.rest = p.rest[len(q):]
		text, err := strconv.Unquote(q)
		if err == nil && !utf8.ValidString(text) {
			err = fmt.Errorf("%s: want UTF-8", quoted(q))
		}
		return text, err
	case '\'':
		// Without a closing quote, this is an apostrophe at the start of an unquoted word.
		text, after, closed := strings.Cut(p.rest[1:], "'")
		if closed && (after == "" || strings.ContainsAny(after[:1], delimiters)) {
			p.rest = after
			return text, nil
		}
	case '“', '”', '„', '‘', '’', '«', '»':
		return "", fmt.Errorf("%s: want plain quotes, as in kind=\"send\"", quoted(p.rest))
	}
	i := strings.IndexAny(p.rest, delimiters)
	if i < 0 {
		i = len(p.rest)
	}
	word := p.rest[:i]
	p.rest = p.rest[i:]
	return word, nil
}

func (p *filterParser) parseLabel(termText, key string) error {
	var ok bool
	if p.rest, ok = strings.CutPrefix(p.rest, "="); !ok || key == "" || len(key) > maxLabelKeyBytes {
		return fmt.Errorf("term %s: want label.KEY=VALUE with a key of 1 to %d bytes", quoted(termText), maxLabelKeyBytes)
	}
	p.rest = strings.TrimPrefix(p.rest, "=") // == is accepted as =
	value, err := p.readWord(filterSpaces)
	if err != nil {
		return err
	}
	if len(value) > maxLabelValueBytes || len(p.out.Labels) == maxLabels {
		return fmt.Errorf("term %s: want at most %d labels with values of at most %d bytes", quoted(termText), maxLabels, maxLabelValueBytes)
	}
	p.out.Labels = append(p.out.Labels, &fsmpb.Label{Key: key, Value: value})
	return nil
}

// setCondition validates the value of a term other than a label, and adds the condition to p.out.
func (p *filterParser) setCondition(termText, name, value string) (err error) {
	f := p.out
	switch name {
	case "state=":
		f.States, err = parseStates(value)
	case "queue=":
		f.Queue = value
		if !queueNameRule.matches(value) {
			err = fmt.Errorf("queue %s: not a valid queue name, want %s", quoted(value), queueNameRule.pattern)
		}
	case "kind=":
		f.Kind = value
		if len(value) > tasklimit.MaxKind || strings.ContainsFunc(value, isControl) {
			err = fmt.Errorf("kind %s: not a valid kind, want at most %d bytes without control characters", quoted(value), tasklimit.MaxKind)
		}
	case "worker=":
		f.Worker = value
		if !workerIDRule.matches(value) {
			err = fmt.Errorf("worker %s: not a valid worker id, want %s", quoted(value), workerIDRule.pattern)
		}
	case "waits_for=":
		f.WaitsFor = value
		if len(value) > maxStepNameBytes || strings.ContainsFunc(value, isControl) {
			err = fmt.Errorf("waits_for %s: not a valid step name, want at most %d bytes without control characters", quoted(value), maxStepNameBytes)
		}
	case "scheduled_for=":
		f.ScheduledFor, err = parseScheduledFor(value)
	case "batch=":
		f.Batch, err = parseFilterID("batch", value)
	case "id>=":
		f.First, err = parseFilterID("id", value)
	case "id<=":
		f.Last, err = parseFilterID("id", value)
	case "error=":
		if f.Group, err = strconv.ParseUint(value, 16, 64); err != nil || len(value) != 16 || f.Group == 0 {
			err = fmt.Errorf("error %s: want the 16 hexadecimal digits of a group of dead tasks", quoted(value))
		}
	case "text=":
		f.text = textsearch.New(value)
	case "unique=":
		f.uniqueKey.Key = value
	case "request_id=":
		f.requestID = value
	case "archived=":
		is, parseErr := strconv.ParseBool(value)
		f.archived = &is
		if parseErr != nil {
			err = fmt.Errorf("archived %s: want true or false", quoted(value))
		}
	case selectionTerm:
		f.selection, err = parseSelection(value)
	case "time>=":
		f.Since, err = parseFilterTime(value)
	case "time<":
		f.Until, err = parseFilterTime(value)
	default:
		err = fmt.Errorf("term %s: want %s or label.KEY=%s", quoted(termText), strings.Join(filterTerms, ", "), didYouMean(name, filterTerms))
	}
	return err
}

// didYouMean returns a suffix for an error message that suggests the known word closest to word, or
// "" if none is close.
func didYouMean(word string, known []string) string {
	near := suggest.Closest(word, slices.Values(known))
	if near == "" {
		return ""
	}
	return ": did you mean " + near + "?"
}

// stateNames lists the names of all task states.
var stateNames = func() []string {
	var names []string
	for state := range int32(len(taskraftv1.TaskState_name)) {
		if state > 0 {
			names = append(names, taskraftv1.TaskState_name[state])
		}
	}
	return names
}()

func parseStates(value string) (out []uint32, err error) {
	for name := range strings.SplitSeq(strings.TrimSuffix(value, ","), ",") {
		upper := strings.ToUpper(name)
		state, ok := taskraftv1.TaskState_value[upper]
		if !ok || state == 0 {
			return nil, fmt.Errorf("state %s: want %s%s", quoted(name), strings.Join(stateNames, ", "), didYouMean(upper, stateNames))
		}
		out = append(out, uint32(state))
	}
	return out, nil
}

func parseFilterID(name, value string) (uint64, error) {
	id, err := strconv.ParseUint(value, 10, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%s %s: want a number of 1 or more", name, quoted(value))
	}
	return id, nil
}

func parseFilterTime(value string) (int64, error) {
	t, err := quantity.ParseTimeOrAgo(value, time.Now(), time.UTC)
	if err != nil {
		return 0, fmt.Errorf("time %s: %w", quoted(value), err)
	}
	if t.Year() < 1971 || t.Year() > 2200 {
		return 0, fmt.Errorf("time %s: want one between 1971 and 2200", quoted(value))
	}
	return t.UnixNano(), nil
}

// parseCancelFilter parses the filter of a bulk cancellation. It must have at least one term, and
// must not select finished tasks.
func (v *violations) parseCancelFilter(s string) *taskFilter {
	f := v.parseFilter(s)
	if strings.TrimSpace(s) == "" {
		v.add("filter", "missing: want at least one term; id>=1 means all tasks")
	}
	err := errors.New("want SCHEDULED, READY, RUNNING or STOPPING: a finished task cannot be cancelled")
	for _, state := range f.States {
		if fsm.State(state).Terminal() {
			v.add("filter", "state %s: %v", fsm.State(state), err)
		}
	}
	if f.selectsDeadGroup() {
		v.add("filter", "error=: %v; with scheduled_for=retry it selects retrying tasks", err)
	}
	if len(f.States) == 0 {
		f.States = unfinishedStates
	}
	return f
}
