package taskinput

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/internal/input/suggest"
)

// maxNestingDepth limits the nesting of messages. It is deeper than any request of the API.
const maxNestingDepth = 16

// messageExamples holds the examples that errors show, by message type.
var messageExamples = map[protoreflect.FullName]string{
	"taskraft.v1.TaskSpec":           ` like {"queue": "mail", "cmd": "echo hello"}`,
	"taskraft.v1.SubmitTasksRequest": ` like {"tasks": [{"queue": "mail", "cmd": "echo hello"}]}`,
	"taskraft.v1.SubmitBatchRequest": ` like {"tasks": [{"queue": "mail", "cmd": "echo hello"}]}`,
	"taskraft.v1.Backoff":            ` like {"base": "1s", "max": "10m"}`,
	"taskraft.v1.BroadcastSpec":      ` like {"selector": {"role": "web"}, "require": "all", "deadline": "1m"}`,
	"taskraft.v1.RateLimit":          ` like {"tokens": 10, "period": "1s"}`,
}

// reader leniently decodes JSON into messages, and collects warnings about ambiguous values.
type reader struct {
	warnings []string
	depth    int
	isStrict bool // ambiguous base64 is an error
}

func (r *reader) warn(path, format string, args ...any) {
	r.warnings = append(r.warnings, path+": "+fmt.Sprintf(format, args...))
}

func fieldError(path, format string, args ...any) error {
	return &Error{Field: path, Problem: fmt.Sprintf(format, args...)}
}

// readMessage decodes a JSON object into m. path locates the object in errors.
func (r *reader) readMessage(path string, raw []byte, m protoreflect.Message) error {
	raw = unwrapEmbeddedJSON(raw, '{')
	if raw[0] != '{' {
		return fieldError(path, "got %s, want an object%s", describeValue(raw), messageExamples[m.Descriptor().FullName()])
	}
	r.depth++
	if r.depth > maxNestingDepth {
		return fieldError(path, "objects are nested more than %d levels deep", maxNestingDepth)
	}
	defer func() { r.depth-- }()
	fields := m.Descriptor().Fields()
	seen := make(map[string]bool)
	var p payloadState
	var base64Path string
	var base64Value []byte // checked last, because content_type may follow it
	for key, value := range members(raw) {
		name, ok := decodeString(key)
		if !ok {
			return fieldError(path, "the key %s is not a string", describeValue(key))
		}
		fieldPath := joinPath(path, name)
		field := fields.ByJSONName(name)
		if field == nil {
			field = fields.ByTextName(name)
		}
		if field != nil {
			name = field.TextName()
		} else if !p.isExtraKey(m, name) {
			return unknownKeyError(path, name, m.Descriptor())
		}
		if seen[name] {
			return fieldError(fieldPath, "duplicate key")
		}
		seen[name] = true
		handled, err := p.handleKey(r, fieldPath, name, value, m)
		if err == nil && !handled {
			err = r.readField(fieldPath, value, m, field)
			if field.Kind() == protoreflect.BytesKind {
				base64Path, base64Value = fieldPath, value
			}
		}
		if err == nil && isEmptyFilter(m, name, value) {
			err = fieldError(fieldPath, `got "", want a value, or omit the key`)
		}
		if err != nil && isOptionalReport(m.Descriptor(), name) {
			r.warnings = append(r.warnings, "ignored: "+err.Error())
			m.Clear(field)
		} else if err != nil {
			return err
		}
	}
	if base64Value != nil {
		if err := r.checkBase64(base64Path, base64Value, m); err != nil {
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

// isEmptyFilter reports whether a field of a DeadFilter, which selects dead tasks, is given as an
// empty string. That can come from an unset shell variable. It would decode like a missing field,
// so the filter would select every task. The field "kind" may be empty, because there are tasks
// without a kind.
func isEmptyFilter(m protoreflect.Message, name string, value []byte) bool {
	s, isText := decodeString(value)
	return m.Descriptor().FullName() == "taskraft.v1.DeadFilter" && name != "kind" && isText && strings.TrimSpace(s) == ""
}

// unwrapEmbeddedJSON returns the JSON inside a string such as "{\"a\": 1}", as found in the cells
// of tables, if that JSON starts with the byte first. Otherwise it returns raw unchanged.
func unwrapEmbeddedJSON(raw []byte, first byte) []byte {
	if s, ok := decodeString(raw); ok {
		s = strings.TrimSpace(s)
		if s != "" && s[0] == first && json.Valid([]byte(s)) {
			return []byte(s)
		}
	}
	return raw
}

func joinPath(path, name string) string {
	name = clip(name)
	if path == "" {
		return name
	}
	return path + "." + name
}

func indexPath(path string, i int) string { return path + "[" + strconv.Itoa(i) + "]" }

// keySynonyms maps the names that other systems use to Taskraft's keys.
var keySynonyms = map[string]string{"command": "cmd", "idempotency_key": "request_id", "depends_on": "after", "retries": "max_attempts", "attempts": "max_attempts"}

// unknownKeyError returns the error for an unknown key. It suggests the key that was probably
// meant, in the API's spelling.
func unknownKeyError(path, name string, d protoreflect.MessageDescriptor) error {
	known := validKeys(d)
	suggestion := suggest.Closest(toSnakeCase(clip(name)), slices.Values(known))
	if synonym := keySynonyms[toSnakeCase(name)]; slices.Contains(known, synonym) {
		suggestion = synonym
	}
	for i := range d.Fields().Len() { // the key may belong one level deeper
		f := d.Fields().Get(i)
		if m := f.Message(); m != nil && f.Cardinality() != protoreflect.Repeated && m.ParentFile().Package() == d.ParentFile().Package() && m.Fields().ByTextName(toSnakeCase(name)) != nil {
			suggestion = f.TextName() + "." + toSnakeCase(name)
		}
	}
	hint := ", want one of " + strings.Join(known, ", ")
	if suggestion != "" {
		hint = " (did you mean " + suggestion + "?)"
	}
	e := &Error{Field: joinPath(path, name), Problem: "unknown key" + hint, text: "unknown key " + quoteClipped(name) + hint}
	if path != "" {
		e.text = path + ": " + e.text
	}
	return e
}

func validKeys(d protoreflect.MessageDescriptor) []string {
	var known []string
	for i := range d.Fields().Len() {
		known = append(known, d.Fields().Get(i).TextName())
	}
	if d == specDescriptor {
		known = append(known, extraTaskKeys...)
	}
	slices.Sort(known)
	return known
}

// toSnakeCase turns maxAttempts and max-attempts into max_attempts.
func toSnakeCase(name string) string {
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

// readField decodes the value of one field. Null leaves the field unset, as in protobuf's mapping.
func (r *reader) readField(path string, raw []byte, m protoreflect.Message, f protoreflect.FieldDescriptor) error {
	if string(raw) == "null" {
		return nil
	}
	if oneof := f.ContainingOneof(); oneof != nil && m.WhichOneof(oneof) != nil {
		return fieldError(path, "given together with %s, want one of them", m.WhichOneof(oneof).TextName())
	}
	switch {
	case f.IsMap():
		return r.readMap(path, raw, m.Mutable(f).Map(), f)
	case f.IsList():
		return r.readList(path, raw, m.Mutable(f).List(), f)
	}
	v, err := r.readValue(path, raw, f, m.NewField(f))
	if err == nil {
		m.Set(f, v)
	}
	return err
}

// readValue decodes a singular value, a list element or a map value. empty is a new value of that
// type.
func (r *reader) readValue(path string, raw []byte, f protoreflect.FieldDescriptor, empty protoreflect.Value) (protoreflect.Value, error) {
	if f.Message() == nil {
		return r.readScalar(path, raw, f)
	}
	m := empty.Message()
	switch name := f.Message().FullName(); {
	case name == "google.protobuf.Duration":
		return empty, parseDuration(path, raw, m.Interface())
	case name == "google.protobuf.Timestamp":
		return empty, parseTimestamp(path, raw, m.Interface())
	case name.Parent() == "google.protobuf":
		if err := protojson.Unmarshal(raw, m.Interface()); err != nil {
			return empty, fieldError(path, "got %s, want a %s", describeValue(raw), name.Name())
		}
		return empty, nil
	}
	return empty, r.readMessage(path, raw, m)
}

// readMap decodes a map with string keys.
func (r *reader) readMap(path string, raw []byte, dst protoreflect.Map, f protoreflect.FieldDescriptor) error {
	raw = unwrapEmbeddedJSON(raw, '{')
	if raw[0] != '{' {
		return fieldError(path, `got %s, want an object like {"name": "value"}`, describeValue(raw))
	}
	for key, value := range members(raw) {
		name, ok := decodeString(key)
		entryPath := joinPath(path, name)
		k := protoreflect.ValueOfString(name).MapKey()
		switch {
		case !ok:
			return fieldError(path, "the key %s is not a string", describeValue(key))
		case dst.Has(k):
			return fieldError(entryPath, "duplicate key")
		}
		v, err := r.readValue(entryPath, value, f.MapValue(), dst.NewValue())
		if err != nil {
			return err
		}
		dst.Set(k, v)
	}
	return nil
}

// readList decodes an array. A single value stands for a list of one, except in a list of strings,
// where it might be meant as several. A list of numbers may also be a string such as "7,8".
func (r *reader) readList(path string, raw []byte, dst protoreflect.List, f protoreflect.FieldDescriptor) error {
	raw = unwrapEmbeddedJSON(raw, '[')
	if s, ok := decodeString(raw); ok && isNumericKind(f.Kind()) {
		raw = []byte("[" + s + "]")
		if strings.TrimSpace(s) == "" || !json.Valid(raw) {
			return fieldError(path, "got %+q, want a list like [7, 8]", s)
		}
	}
	switch {
	case raw[0] == '[':
	case f.Kind() == protoreflect.StringKind:
		return fieldError(path, `got %s, want a list like ["a", "b"]`, describeValue(raw))
	default:
		v, err := r.readValue(path, raw, f, dst.NewElement())
		if err == nil {
			dst.Append(v)
		}
		return err
	}
	for i, value := range elements(raw) {
		v, err := r.readValue(indexPath(path, i), value, f, dst.NewElement())
		if err != nil {
			return err
		}
		dst.Append(v)
	}
	return nil
}
