package taskinput

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/jsoncodec"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// typicalOptionsBytes is enough for the JSON of most tasks without their payloads.
const typicalOptionsBytes = 128

// Error describes a rejected value.
type Error struct {
	Field   string // path, as in on_success[0].timeout; empty for the whole message
	Problem string // the value found and the form expected

	text string // the full message, if it is not FIELD: PROBLEM
}

func (e *Error) Error() string {
	switch {
	case e.text != "":
		return e.text
	case e.Field == "":
		return e.Problem
	}
	return e.Field + ": " + e.Problem
}

// ParseTask parses one task. It splits the command lines of the task and its follow-ups, so Cmd is
// empty in the result. Each warning names its field. An invalid value yields an *Error.
func ParseTask(data []byte) (spec *taskraftv1.TaskSpec, warnings []string, err error) {
	spec = new(taskraftv1.TaskSpec)
	if warnings, err = Unmarshal(data, spec); err != nil {
		return nil, nil, err
	}
	if err := splitCommand("", spec); err != nil {
		return nil, nil, err
	}
	return spec, warnings, nil
}

// Unmarshal resets m and decodes a JSON object into it. Each warning names its field. An invalid
// value yields an *Error.
func Unmarshal(data []byte, m proto.Message) (warnings []string, err error) {
	return unmarshal(data, m, false)
}

// UnmarshalStrict is like [Unmarshal], for JSON that a person may have written. It rejects base64
// that looks like plain text, unless its message has a binary content type.
func UnmarshalStrict(data []byte, m proto.Message) (warnings []string, err error) {
	return unmarshal(data, m, true)
}

func unmarshal(data []byte, m proto.Message, isStrict bool) (warnings []string, err error) {
	data = bytes.TrimPrefix(data, []byte("\ufeff")) // some editors write an invisible byte order mark
	decoded := jsoncodec.Read(data, m)
	if decoded && !needsSecondPass(m) {
		return nil, nil
	}
	syntaxErr := validateJSON(data)
	var payload payloadMember
	if spec, isTask := m.(*taskraftv1.TaskSpec); isTask && !decoded && syntaxErr == nil {
		var rest []byte
		payload, rest = cutPayload(make([]byte, 0, typicalOptionsBytes), data)
		if payload.key != "" && readWithPayload(payload, rest, spec) {
			return nil, nil
		}
	}
	// protojson is slow to reject an extended payload.
	if !decoded && payload.key == "" && protojson.Unmarshal(data, m) == nil && !needsSecondPass(m) {
		return nil, nil
	}
	if syntaxErr != nil {
		return nil, syntaxErr
	}
	proto.Reset(m)
	r := &reader{isStrict: isStrict}
	if err := r.readMessage("", bytes.TrimSpace(data), m.ProtoReflect()); err != nil {
		return nil, err
	}
	return r.warnings, nil
}
