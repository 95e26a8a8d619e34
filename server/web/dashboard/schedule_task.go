package dashboard

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskFormValues returns a task as the values of the form's fields.
func taskFormValues(t *taskraftv1.TaskSpec) map[string]string {
	out := map[string]string{"queue": t.GetQueue(), "cmd": "", "kind": t.GetKind(), "payload": ""}
	switch line := cmdline.FromPayload(t.GetKind(), t.GetPayload()); {
	case line != "":
		out["kind"], out["cmd"] = "", line
	case !hasOpaquePayload(t):
		out["payload"] = string(t.GetPayload())
	}
	return out
}

// hasOpaquePayload reports whether a task's payload cannot be edited in a text area: it is a blob,
// is not UTF-8, or contains characters that a browser would change.
func hasOpaquePayload(t *taskraftv1.TaskSpec) bool {
	return t.GetPayloadBlob() != "" || !utf8.Valid(t.GetPayload()) || bytes.ContainsAny(t.GetPayload(), "\x00\r")
}

// A browser changes a value even if the user does not edit it: a text area converts carriage
// returns to line feeds, and an input drops both. These replacers imitate that.
var (
	textAreaNormalizer = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x00", "\ufffd")
	inputNormalizer    = strings.NewReplacer("\r", "", "\n", "", "\x00", "\ufffd")
)

// editTask applies the edited fields to task, which is the JSON form of old. Everything else keeps its
// exact bytes.
func (f *scheduleForm) editTask(task map[string]any, old *taskraftv1.TaskSpec) {
	shown := taskFormValues(old)
	edited := func(name string, normalizer *strings.Replacer) bool {
		return f.Has(name) && normalizer.Replace(f.Get(name)) != normalizer.Replace(shown[name])
	}
	if edited("queue", inputNormalizer) {
		task["queue"] = f.trimmed("queue")
		if task["queue"] == "" {
			delete(task, "queue")
		}
	}
	cmd := edited("cmd", textAreaNormalizer)
	kind := edited("kind", inputNormalizer)
	payload := edited("payload", textAreaNormalizer)
	if !cmd && !kind && !payload {
		return
	}
	typed := f.taskSpec()
	copyFields := func(names ...string) {
		for _, name := range names {
			task[name] = typed[name]
			if task[name] == nil {
				delete(task, name)
			}
		}
	}
	switch wasCommand, isCommand := shown["cmd"] != "", typed["cmd"] != nil; {
	case wasCommand && isCommand:
		task["payload"] = f.editedCommand(old.GetPayload(), shown["cmd"])
	case wasCommand || isCommand:
		copyFields("cmd", "kind", "payload", "content_type")
	default:
		if kind {
			copyFields("kind")
		}
		if payload {
			copyFields("payload")
		}
		if t := old.GetContentType(); payload && (t == "" || t == "application/json" || hasOpaquePayload(old)) {
			copyFields("content_type")
		}
	}
}

// editedCommand returns a command's payload with the form's arguments. It keeps the environment, the
// directory and the standard input, which the form does not show.
func (f *scheduleForm) editedCommand(payload []byte, shown string) []byte {
	if strings.Contains(shown, "\r") {
		f.setError("cmd", "This command contains a carriage return, which a form cannot preserve. Change it with taskraft schedule create --replace.")
	}
	argv, err := cmdline.Split(f.Text("cmd"))
	if err != nil {
		f.setError("cmd", capitalize(err.Error()))
	}
	fields := make(map[string]any)
	_ = json.Unmarshal(payload, &fields) // cmdline.FromPayload has already parsed it
	fields["argv"] = argv
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false) // match the encoding of every other command's payload
	_ = enc.Encode(fields)   // decoded JSON can always be encoded
	return bytes.TrimSpace(out.Bytes())
}
