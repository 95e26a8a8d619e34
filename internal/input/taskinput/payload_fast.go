package taskinput

import (
	"bytes"

	"github.com/taskraft/taskraft/internal/codec/jsoncodec"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// payloadMember is the member of a task's JSON that has its payload in a form that protojson does not
// accept. Most task files use such a form in every line.
type payloadMember struct {
	key   string // empty if the task has no such member
	value []byte
}

// cutPayload finds the first payloadMember of a task, which must be valid JSON. It appends the task
// without that member to b.
func cutPayload(b, task []byte) (payload payloadMember, rest []byte) {
	task = skipSpace(task)
	if task[0] != '{' {
		return payload, nil
	}
	b = append(b, '{')
	for key, value := range members(task) {
		if name := extendedKey(key[1:len(key)-1], value); name != "" && payload.key == "" {
			payload = payloadMember{name, value}
			continue
		}
		b = append(append(append(append(b, key...), ':'), value...), ',')
	}
	return payload, append(bytes.TrimSuffix(b, []byte(",")), '}')
}

// extendedKey returns key if it is the key of a payloadMember with this value, and otherwise "".
func extendedKey(key, value []byte) string {
	for _, name := range extraTaskKeys {
		if string(key) == name {
			return name
		}
	}
	if string(key) == "payload" && (value[0] == '{' || value[0] == '[') {
		return "payload"
	}
	return ""
}

// readWithPayload decodes a task from the results of cutPayload, and uses reflection only for its
// payload. It reports false if the task is unusual or deserves a warning, and spec is then undefined.
func readWithPayload(payload payloadMember, rest []byte, spec *taskraftv1.TaskSpec) bool {
	// These keys conflict with the payload, or need the reader's checks in a callback. The codec rejects
	// keys with escapes, so the search misses none.
	if bytes.Contains(rest, []byte(`"cmd"`)) || bytes.Contains(rest, []byte(`"payload"`)) || !jsoncodec.Read(rest, spec) {
		return false
	}
	var r reader
	var p payloadState
	handled, err := p.handleKey(&r, payload.key, payload.key, payload.value, spec.ProtoReflect())
	return handled && err == nil && len(r.warnings) == 0 && p.finish(spec.ProtoReflect()) == nil
}
