package taskinput

import (
	"bytes"
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	commandKind     = "command" // the kind of tasks that run a command
	jsonContentType = "application/json"
)

var specDescriptor = new(taskraftv1.TaskSpec).ProtoReflect().Descriptor()

// extraTaskKeys are the keys of a task's JSON that have no field in TaskSpec.
var extraTaskKeys = []string{"argv", "json", "text"}

// payloadState tracks the keys of one message that set its payload or result.
type payloadState struct {
	// key is the JSON key that has set the payload, and path locates it in errors. Only one key may
	// set the payload.
	path, key    string
	isJSON       bool   // the payload is JSON, unless content_type says otherwise
	isCommand    bool   // the payload is that of a task of kind command
	emptyCmdPath string // path of an empty cmd, if there is one
}

// isExtraKey reports whether key is valid for m although m has no such field.
func (p *payloadState) isExtraKey(m protoreflect.Message, key string) bool {
	return m.Descriptor() == specDescriptor && slices.Contains(extraTaskKeys, key)
}

// handleKey handles a key that sets the payload or result of m. It returns false if the key should
// be decoded like any other field.
func (p *payloadState) handleKey(r *reader, path, key string, raw []byte, m protoreflect.Message) (bool, error) {
	null := string(raw) == "null"
	if m.Descriptor() != specDescriptor {
		f := m.Descriptor().Fields().ByTextName(key)
		if null || raw[0] == '"' || f.Kind() != protoreflect.BytesKind || m.Descriptor().Fields().ByName("content_type") == nil {
			return false, nil
		}
		// The field is a task's result, given as a JSON value instead of base64.
		p.isJSON = true
		m.Set(f, protoreflect.ValueOfBytes(bytes.Clone(raw)))
		return true, nil
	}
	switch key {
	case "payload", "cmd", "argv", "json", "text":
	default:
		return false, nil
	}
	if key == "cmd" && string(raw) == `""` {
		p.emptyCmdPath = path
	}
	if (null || string(raw) == `""`) && key != "json" {
		return true, nil
	}
	if p.key != "" {
		return true, fieldError(path, "given together with %s, want one of them", p.key)
	}
	p.path, p.key = path, key
	data, err := p.decode(r, raw)
	if data == nil || err != nil {
		return err != nil, err
	}
	m.Interface().(*taskraftv1.TaskSpec).Payload = data
	return true, nil
}

// decode returns the payload that the value of p.key stands for, or nil if the key should be
// decoded like any other field.
func (p *payloadState) decode(r *reader, raw []byte) ([]byte, error) {
	switch p.key {
	case "cmd":
		if raw[0] != '[' {
			return nil, nil
		}
		fallthrough
	case "argv":
		p.isJSON, p.isCommand = true, true
		return parseArgv(p.path, raw)
	case "text":
		raw = normalizeScalar(raw, protoreflect.StringKind)
		if raw[0] != '"' {
			return nil, fieldError(p.path, "got %s, want text, or the key \"json\" for any value", describeValue(raw))
		}
		s, ok := decodeString(raw)
		if !ok {
			return nil, fieldError(p.path, "got %s, half of a surrogate pair", describeValue(raw))
		}
		return []byte(s), nil
	case "json":
		p.isJSON = true
		if embedded := embeddedContainer(raw); embedded != nil {
			r.warn(p.path, `the text %s is kept as a string; use the key "payload" for the JSON in it`, describeValue(raw))
		}
		return bytes.Clone(raw), nil
	}
	if embedded := embeddedContainer(raw); embedded != nil {
		p.isJSON = true
		return embedded, nil
	}
	if raw[0] != '"' {
		p.isJSON = true
		return bytes.Clone(raw), nil
	}
	if _, err := new(reader).readScalar(p.path, raw, specDescriptor.Fields().ByName("payload")); err != nil {
		return nil, fieldError(p.path, "got %s, want base64, or the key \"text\" for the text itself", describeValue(raw))
	}
	return nil, nil
}

// embeddedContainer returns the content of a string if it is a JSON object or array, and otherwise
// nil. Such a string cannot be base64.
func embeddedContainer(raw []byte) []byte {
	s, ok := decodeString(raw)
	if t := bytes.TrimSpace([]byte(s)); ok && len(t) > 0 && (t[0] == '{' || t[0] == '[') && json.Valid(t) {
		return []byte(s)
	}
	return nil
}

// parseArgv converts a list of arguments to the payload of a command.
func parseArgv(path string, raw []byte) ([]byte, error) {
	list := unwrapEmbeddedJSON(raw, '[')
	if list[0] != '[' {
		return nil, fieldError(path, `got %s, want a list like ["echo", "hello"], or the key "cmd" for a command line`, describeValue(raw))
	}
	var words []string
	for i, value := range elements(list) {
		word, ok := decodeString(normalizeScalar(value, protoreflect.StringKind))
		if !ok {
			return nil, fieldError(indexPath(path, i), "got %s, want text", describeValue(value))
		}
		words = append(words, word)
	}
	if len(words) == 0 || words[0] == "" {
		return nil, fieldError(path, "want a program and its arguments")
	}
	return encodeCommandPayload(words), nil
}

func encodeCommandPayload(argv []string) []byte {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false) // keeps the payload readable for users
	_ = enc.Encode(struct {
		Argv []string `json:"argv"`
	}{argv})
	return bytes.TrimSpace(out.Bytes())
}

// finish checks the payload against the other keys, and sets the kind and content type that it
// implies.
func (p *payloadState) finish(m protoreflect.Message) error {
	fields := m.Descriptor().Fields()
	kind := fields.ByName("kind")
	contentType := fields.ByName("content_type")
	if p.emptyCmdPath != "" && p.key == "" && !m.Has(kind) {
		return fieldError(p.emptyCmdPath, `got "", want a program and its arguments`)
	}
	if !p.isJSON {
		return nil
	}
	if p.isCommand {
		if k := m.Get(kind).String(); k != "" && k != commandKind {
			return fieldError(p.path, "given together with kind %s, want one of them", quoteClipped(k))
		}
		if t := m.Get(contentType).String(); t != "" && t != jsonContentType {
			return fieldError(p.path, "given together with content_type %s, want one of them", quoteClipped(t))
		}
		m.Set(kind, protoreflect.ValueOfString(commandKind))
	}
	if !m.Has(contentType) {
		m.Set(contentType, protoreflect.ValueOfString(jsonContentType))
	}
	return nil
}

// splitCommand replaces the command line of a task and of its follow-ups with the equivalent kind
// and payload, as a master does.
func splitCommand(path string, spec *taskraftv1.TaskSpec) error {
	if line := spec.GetCmd(); line != "" {
		cmdPath := joinPath(path, "cmd")
		if k := spec.GetKind(); (k != "" && k != commandKind) || len(spec.GetPayload()) > 0 || spec.GetContentType() != "" {
			return fieldError(cmdPath, "it sets kind, payload and content_type, so it cannot be combined with them")
		}
		words, err := cmdline.Split(line)
		if err != nil {
			return fieldError(cmdPath, "got %s: %v", quoteClipped(line), err)
		}
		spec.Cmd = ""
		spec.Kind = commandKind
		spec.Payload = encodeCommandPayload(words)
		spec.ContentType = jsonContentType
	}
	for _, followUps := range []struct {
		key   string
		tasks []*taskraftv1.TaskSpec
	}{{"on_success", spec.GetOnSuccess()}, {"on_dead", spec.GetOnDead()}, {"follow_up", spec.GetFollowUp()}} {
		for i, next := range followUps.tasks {
			if err := splitCommand(indexPath(joinPath(path, followUps.key), i), next); err != nil {
				return err
			}
		}
	}
	return nil
}
