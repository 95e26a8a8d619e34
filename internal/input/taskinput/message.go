package taskinput

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/internal/input/nearest"
)

// deepest is how many messages may lie in each other: more than any request of the API has.
const deepest = 16

// examples of messages that errors may show.
var examples = map[protoreflect.FullName]string{
	"taskraft.v1.TaskSpec":           ` like {"queue": "mail", "cmd": "echo hello"}`,
	"taskraft.v1.SubmitTasksRequest": ` like {"tasks": [{"queue": "mail", "cmd": "echo hello"}]}`,
	"taskraft.v1.SubmitBatchRequest": ` like {"tasks": [{"queue": "mail", "cmd": "echo hello"}]}`,
	"taskraft.v1.Backoff":            ` like {"base": "1s", "max": "10m"}`,
	"taskraft.v1.BroadcastSpec":      ` like {"selector": {"role": "web"}, "require": "all", "deadline": "1m"}`,
	"taskraft.v1.RateLimit":          ` like {"tokens": 10, "period": "1s"}`,
}

// reader fills messages and remembers what has two readings.
type reader struct {
	warnings []string
	depth    int
}

func (r *reader) warn(at, format string, args ...any) {
	r.warnings = append(r.warnings, at+": "+fmt.Sprintf(format, args...))
}

func refuse(at, format string, args ...any) error {
	return &Error{Field: at, Problem: fmt.Sprintf(format, args...)}
}

// message reads an object.
func (r *reader) message(at string, raw []byte, m protoreflect.Message) error {
	if raw = inner(raw, '{'); raw[0] != '{' {
		return refuse(at, "got %s, want an object%s", shown(raw), examples[m.Descriptor().FullName()])
	}
	if r.depth++; r.depth > deepest {
		return refuse(at, "objects are nested more than %d levels deep", deepest)
	}
	defer func() { r.depth-- }()
	fields := m.Descriptor().Fields()
	given := make(map[string]bool)
	var p payload
	for key, value := range members(raw) {
		name, ok := text(key)
		if !ok {
			return refuse(at, "the key %s is not a string", shown(key))
		}
		here := join(at, name)
		field := fields.ByJSONName(name)
		if field == nil {
			field = fields.ByTextName(name)
		}
		if field != nil {
			name = field.TextName()
		} else if !p.has(m, name) {
			return unknown(at, name, m.Descriptor())
		}
		if given[name] {
			return refuse(here, "duplicate key")
		}
		given[name] = true
		taken, err := p.take(r, here, name, value, m)
		if err == nil && !taken {
			err = r.field(here, value, m, field)
		}
		if err == nil && unchosen(m, name, value) {
			err = refuse(here, `got "", want a value, or omit the key`)
		}
		if err != nil && isOptionalReport(m.Descriptor(), name) {
			r.warnings = append(r.warnings, "ignored: "+err.Error())
			m.Clear(field)
		} else if err != nil {
			return err
		}
	}
	return p.finish(m)
}

// isOptionalReport reports whether a field only informs about running attempts. An invalid value there must not fail the
// heartbeat or the results that travel in the same message.
func isOptionalReport(d protoreflect.MessageDescriptor, field string) bool {
	fromWorker := d.FullName() == "taskraft.v1.HeartbeatRequest" || d.FullName() == "taskraft.v1.WorkerMessage"
	return fromWorker && (field == "progress" || field == "output" || field == "running")
}

// unchosen reports whether a condition was written and is empty, as a variable leaves it that was
// not set: in a message that is the same as none, which would choose everything. A kind may be
// empty, since there are tasks without one.
func unchosen(m protoreflect.Message, name string, value []byte) bool {
	s, isText := text(value)
	return m.Descriptor().FullName() == "taskraft.v1.DeadFilter" && name != "kind" && isText && strings.TrimSpace(s) == ""
}

// inner is the JSON in a text like "{\"a\": 1}", as cells of tables have it, if it
// begins with that character; else it is the value itself.
func inner(raw []byte, first byte) []byte {
	if s, ok := text(raw); ok {
		s = strings.TrimSpace(s)
		if s != "" && s[0] == first && json.Valid([]byte(s)) {
			return []byte(s)
		}
	}
	return raw
}

func join(at, name string) string {
	name = clip(name)
	if at == "" {
		return name
	}
	return at + "." + name
}

func item(at string, i int) string { return at + "[" + strconv.Itoa(i) + "]" }

// synonyms are the names that other systems have for our keys.
var synonyms = map[string]string{"command": "cmd", "idempotency_key": "request_id", "depends_on": "after", "retries": "max_attempts", "attempts": "max_attempts"}

// unknown names the key that was probably meant, in the spelling of the API.
func unknown(at, name string, d protoreflect.MessageDescriptor) error {
	known := keysOf(d)
	near := nearest.Closest(snake(clip(name)), slices.Values(known))
	if ours := synonyms[snake(name)]; slices.Contains(known, ours) {
		near = ours
	}
	for i := range d.Fields().Len() { // one level too high
		f := d.Fields().Get(i)
		if m := f.Message(); m != nil && f.Cardinality() != protoreflect.Repeated && m.ParentFile().Package() == d.ParentFile().Package() && m.Fields().ByTextName(snake(name)) != nil {
			near = f.TextName() + "." + snake(name)
		}
	}
	hint := ", want one of " + strings.Join(known, ", ")
	if near != "" {
		hint = " (did you mean " + near + "?)"
	}
	e := &Error{Field: join(at, name), Problem: "unknown key" + hint, text: "unknown key " + quoted(name) + hint}
	if at != "" {
		e.text = at + ": " + e.text
	}
	return e
}

func keysOf(d protoreflect.MessageDescriptor) []string {
	var known []string
	for i := range d.Fields().Len() {
		known = append(known, d.Fields().Get(i).TextName())
	}
	if d == specDescriptor {
		known = append(known, taskKeys...)
	}
	slices.Sort(known)
	return known
}

// snake turns maxAttempts and max-attempts into max_attempts.
func snake(name string) string {
	var b strings.Builder
	for i, c := range strings.ReplaceAll(name, "-", "_") {
		if c >= 'A' && c <= 'Z' {
			if i > 0 && !strings.HasSuffix(b.String(), "_") {
				b.WriteByte('_')
			}
			c += 'a' - 'A'
		}
		b.WriteRune(c)
	}
	return b.String()
}

// field reads a value. Null leaves a field out, as in protobuf's mapping.
func (r *reader) field(at string, raw []byte, m protoreflect.Message, f protoreflect.FieldDescriptor) error {
	if string(raw) == "null" {
		return nil
	}
	if one := f.ContainingOneof(); one != nil && m.WhichOneof(one) != nil {
		return refuse(at, "given together with %s, want one of them", m.WhichOneof(one).TextName())
	}
	switch {
	case f.IsMap():
		return r.pairs(at, raw, m.Mutable(f).Map(), f)
	case f.IsList():
		return r.list(at, raw, m.Mutable(f).List(), f)
	}
	v, err := r.value(at, raw, f, m.NewField(f))
	if err == nil {
		m.Set(f, v)
	}
	return err
}

// value reads one value of a field, a list or a map; fresh is an empty one.
func (r *reader) value(at string, raw []byte, f protoreflect.FieldDescriptor, fresh protoreflect.Value) (protoreflect.Value, error) {
	if f.Message() == nil {
		return r.scalar(at, raw, f)
	}
	m := fresh.Message()
	switch name := f.Message().FullName(); {
	case name == "google.protobuf.Duration":
		return fresh, duration(at, raw, m.Interface())
	case name == "google.protobuf.Timestamp":
		return fresh, timestamp(at, raw, m.Interface())
	case name.Parent() == "google.protobuf":
		if err := protojson.Unmarshal(raw, m.Interface()); err != nil {
			return fresh, refuse(at, "got %s, want a %s", shown(raw), name.Name())
		}
		return fresh, nil
	}
	return fresh, r.message(at, raw, m)
}

// pairs reads a map, whose keys are texts.
func (r *reader) pairs(at string, raw []byte, all protoreflect.Map, f protoreflect.FieldDescriptor) error {
	if raw = inner(raw, '{'); raw[0] != '{' {
		return refuse(at, `got %s, want an object like {"name": "value"}`, shown(raw))
	}
	for key, value := range members(raw) {
		name, ok := text(key)
		here := join(at, name)
		k := protoreflect.ValueOfString(name).MapKey()
		switch {
		case !ok:
			return refuse(at, "the key %s is not a string", shown(key))
		case all.Has(k):
			return refuse(here, "duplicate key")
		}
		v, err := r.value(here, value, f.MapValue(), all.NewValue())
		if err != nil {
			return err
		}
		all.Set(k, v)
	}
	return nil
}

// list reads an array. One value stands for a list of one, unless it is a text that may
// be meant as several; numbers may also be in a text like "7,8".
func (r *reader) list(at string, raw []byte, all protoreflect.List, f protoreflect.FieldDescriptor) error {
	raw = inner(raw, '[')
	if s, ok := text(raw); ok && number(f.Kind()) {
		raw = []byte("[" + s + "]")
		if strings.TrimSpace(s) == "" || !json.Valid(raw) {
			return refuse(at, "got %+q, want a list like [7, 8]", s)
		}
	}
	switch {
	case raw[0] == '[':
	case f.Kind() == protoreflect.StringKind:
		return refuse(at, `got %s, want a list like ["a", "b"]`, shown(raw))
	default:
		v, err := r.value(at, raw, f, all.NewElement())
		if err == nil {
			all.Append(v)
		}
		return err
	}
	for i, value := range elements(raw) {
		v, err := r.value(item(at, i), value, f, all.NewElement())
		if err != nil {
			return err
		}
		all.Append(v)
	}
	return nil
}
