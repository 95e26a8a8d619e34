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
	"github.com/taskraft/taskraft/internal/input/nearest"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/internal/textsearch"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxFilter = 4096

// filterTerms are the terms but label.KEY=.
var filterTerms = []string{
	"state=", "queue=", "kind=", "batch=", "worker=", "waits_for=", "error=", "time>=", "time<", "since=", "until=", "id>=", "id<=",
	"text=", "unique=", "archived=",
}

// otherNames are what the flags of the command line call the terms.
var otherNames = map[string]string{"since=": "time>=", "until=": "time<"}

// taskFilter is a parsed filter: the terms that the table has indexes for, and the others.
type taskFilter struct {
	*fsmpb.TaskFilter
	text     *textsearch.Needle // nil: none
	unique   string
	archived *bool // nil: tasks of the table and of the archive
}

// scans reports whether the filter has a term for which tasks must be read one by one.
func (f *taskFilter) scans() bool { return f.text != nil || f.unique != "" }

// filter parses terms joined by blanks or AND, all of which must hold:
//
//	state=READY,RUNNING queue=mail kind=send label.tenant=7 batch=3 worker=w1 waits_for=approve
//	error=9a3f01c2d4e5b687 time>=2026-01-31T09:00:00Z time<1h id>=1000 id<=2000
//	text="no such host" unique=order-17 archived=false
//
// A value, and the key of a label, may stand in double quotes, as in Go, or in single
// ones, between which every character stands for itself. since= and until= are other
// names of time>= and time<; a duration means so long ago.
func (v *violations) filter(s string) *taskFilter {
	out := &taskFilter{TaskFilter: new(fsmpb.TaskFilter)}
	if len(s) > maxFilter {
		v.add("filter", "got %d bytes, want at most %d", len(s), maxFilter)
		return out
	}
	if !utf8.ValidString(s) {
		v.add("filter", "got %s, want UTF-8", quoted(s))
		return out
	}
	p := filterParser{rest: s, out: out}
	for more, err := p.next(); more || err != nil; more, err = p.next() {
		if err == nil {
			err = p.term()
		}
		if err != nil {
			v.add("filter", "%v", err)
			return out
		}
	}
	return out
}

// filterParser reads a filter from the left.
type filterParser struct {
	rest  string
	out   *taskFilter
	terms int
	seen  []string // names of terms that may stand once
}

// next goes to the next term, if there is one. An AND without a term on both sides is
// refused: a variable that is not set may have left the place empty, and without its
// condition more tasks would match.
func (p *filterParser) next() (more bool, err error) {
	p.rest = strings.TrimLeft(p.rest, filterBlanks)
	if after, and := cutAnd(p.rest); and {
		_, again := cutAnd(after)
		if p.terms == 0 || after == "" || again {
			return false, errors.New("AND: want a term on each side")
		}
		p.rest = after
	}
	p.terms++
	return p.rest != "", nil
}

const filterBlanks = " \t\n"

// cutAnd takes the word AND from the beginning of s, with the blanks behind it.
func cutAnd(s string) (after string, ok bool) {
	const and = "AND"
	if len(s) < len(and) || !strings.EqualFold(s[:len(and)], and) {
		return s, false
	}
	after = strings.TrimLeft(s[len(and):], filterBlanks)
	return after, after == "" || len(after) < len(s)-len(and)
}

// term reads one term and notes its condition.
func (p *filterParser) term() error {
	whole, _, _ := strings.Cut(p.rest, " ")
	if after, ok := strings.CutPrefix(p.rest, "label."); ok {
		p.rest = after
		key, err := p.word("=")
		if err != nil {
			return err
		}
		return p.label(whole, key)
	}
	i := strings.IndexAny(p.rest, "=<> ")
	if i < 0 || p.rest[i] == ' ' {
		return fmt.Errorf("term %s: want name=value, as in state=READY", quoted(whole))
	}
	name, op := p.rest[:i], p.rest[i:i+1]
	p.rest = p.rest[i+1:]
	if after, ok := strings.CutPrefix(p.rest, "="); ok { // == is =
		op, p.rest = strings.TrimSuffix(op, "=")+"=", after
	}
	value, err := p.word(filterBlanks)
	if err != nil {
		return err
	}
	name += op
	if other, ok := otherNames[name]; ok {
		name = other
	}
	if value == "" {
		return fmt.Errorf("term %s: want a value", quoted(whole))
	}
	if slices.Contains(p.seen, name) {
		return fmt.Errorf("term %s: %s appears twice", quoted(whole), name)
	}
	p.seen = append(p.seen, name)
	return p.set(whole, name, value)
}

// word reads text in quotes, or up to one of these characters.
func (p *filterParser) word(ends string) (string, error) {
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
		// Without its end it is an apostrophe, with which a word may begin.
		text, after, ended := strings.Cut(p.rest[1:], "'")
		if ended && (after == "" || strings.ContainsAny(after[:1], ends)) {
			p.rest = after
			return text, nil
		}
	case '“', '”', '„', '‘', '’', '«', '»':
		return "", fmt.Errorf("%s: want plain quotes, as in kind=\"send\"", quoted(p.rest))
	}
	i := strings.IndexAny(p.rest, ends)
	if i < 0 {
		i = len(p.rest)
	}
	word := p.rest[:i]
	p.rest = p.rest[i:]
	return word, nil
}

func (p *filterParser) label(whole, key string) error {
	var ok bool
	if p.rest, ok = strings.CutPrefix(p.rest, "="); !ok || key == "" || len(key) > maxLabelKey {
		return fmt.Errorf("term %s: want label.KEY=VALUE with a key of 1 to %d bytes", quoted(whole), maxLabelKey)
	}
	p.rest = strings.TrimPrefix(p.rest, "=") // == is =
	value, err := p.word(filterBlanks)
	if err != nil {
		return err
	}
	if len(value) > maxLabel || len(p.out.Labels) == maxLabels {
		return fmt.Errorf("term %s: want at most %d labels with values of at most %d bytes", quoted(whole), maxLabels, maxLabel)
	}
	p.out.Labels = append(p.out.Labels, &fsmpb.Label{Key: key, Value: value})
	return nil
}

// set notes the condition of a term with one value.
func (p *filterParser) set(whole, name, value string) (err error) {
	f := p.out
	switch name {
	case "state=":
		f.States, err = states(value)
	case "queue=":
		if f.Queue = value; !queueName.matches(value) {
			err = fmt.Errorf("queue %s: not a valid queue name, want %s", quoted(value), queueName.pattern)
		}
	case "kind=":
		if f.Kind = value; len(value) > tasklimit.MaxKind || strings.ContainsFunc(value, control) {
			err = fmt.Errorf("kind %s: not a valid kind, want at most %d bytes without control characters", quoted(value), tasklimit.MaxKind)
		}
	case "worker=":
		if f.Worker = value; !workerID.matches(value) {
			err = fmt.Errorf("worker %s: not a valid worker id, want %s", quoted(value), workerID.pattern)
		}
	case "waits_for=":
		if f.WaitsFor = value; len(value) > maxStepName || strings.ContainsFunc(value, control) {
			err = fmt.Errorf("waits_for %s: not a valid step name, want at most %d bytes without control characters", quoted(value), maxStepName)
		}
	case "batch=":
		f.Batch, err = filterID("batch", value)
	case "id>=":
		f.First, err = filterID("id", value)
	case "id<=":
		f.Last, err = filterID("id", value)
	case "error=":
		if f.Group, err = strconv.ParseUint(value, 16, 64); err != nil || len(value) != 16 || f.Group == 0 {
			err = fmt.Errorf("error %s: want the 16 hexadecimal digits of a group of dead tasks", quoted(value))
		}
	case "text=":
		f.text = textsearch.New(value)
	case "unique=":
		f.unique = value
	case "archived=":
		is, bad := strconv.ParseBool(value)
		if f.archived = &is; bad != nil {
			err = fmt.Errorf("archived %s: want true or false", quoted(value))
		}
	case "time>=":
		f.Since, err = filterTime(value)
	case "time<":
		f.Until, err = filterTime(value)
	default:
		err = fmt.Errorf("term %s: want %s or label.KEY=%s", quoted(whole), strings.Join(filterTerms, ", "), meant(name, filterTerms))
	}
	return err
}

// meant is a question after the known word that is most like an unknown one.
func meant(word string, known []string) string {
	near := nearest.Closest(word, slices.Values(known))
	if near == "" {
		return ""
	}
	return ": did you mean " + near + "?"
}

// stateNames are the states that a task can have.
var stateNames = func() []string {
	var names []string
	for state := range int32(len(taskraftv1.TaskState_name)) {
		if state > 0 {
			names = append(names, taskraftv1.TaskState_name[state])
		}
	}
	return names
}()

func states(value string) (out []uint32, err error) {
	for name := range strings.SplitSeq(strings.TrimSuffix(value, ","), ",") {
		upper := strings.ToUpper(name)
		state, ok := taskraftv1.TaskState_value[upper]
		if !ok || state == 0 {
			return nil, fmt.Errorf("state %s: want %s%s", quoted(name), strings.Join(stateNames, ", "), meant(upper, stateNames))
		}
		out = append(out, uint32(state))
	}
	return out, nil
}

func filterID(what, value string) (uint64, error) {
	id, err := strconv.ParseUint(value, 10, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%s %s: want a number of 1 or more", what, quoted(value))
	}
	return id, nil
}

func filterTime(value string) (int64, error) {
	t, err := quantity.ParseTimeOrAgo(value, time.Now(), time.UTC)
	if err != nil {
		return 0, fmt.Errorf("time %s: %w", quoted(value), err)
	}
	if t.Year() < 1971 || t.Year() > 2200 {
		return 0, fmt.Errorf("time %s: want one between 1971 and 2200", quoted(value))
	}
	return t.UnixNano(), nil
}

// bulkFilter parses the filter of tasks that are to be cancelled: it must have
// a term, and none about tasks that have ended.
func (v *violations) bulkFilter(s string) *taskFilter {
	f := v.filter(s)
	if strings.TrimSpace(s) == "" {
		v.add("filter", "missing: want at least one term; id>=1 means all tasks")
	}
	err := errors.New("want SCHEDULED, READY, RUNNING or STOPPING: a finished task cannot be cancelled")
	for _, state := range f.States {
		if fsm.State(state).Terminal() {
			v.add("filter", "state %s: %v", fsm.State(state), err)
		}
	}
	if f.Group != 0 {
		v.add("filter", "error=: %v", err)
	}
	return f
}
