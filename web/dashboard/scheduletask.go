package dashboard

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// typedTask is a task as somebody would have typed it into the form.
func typedTask(t *taskraftv1.TaskSpec) map[string]string {
	out := map[string]string{"queue": t.GetQueue(), "cmd": "", "kind": t.GetKind(), "payload": ""}
	switch line := cmdline.FromPayload(t.GetKind(), t.GetPayload()); {
	case line != "":
		out["kind"], out["cmd"] = "", line
	case !opaque(t):
		out["payload"] = string(t.GetPayload())
	}
	return out
}

// opaque reports whether a payload is none that a text area can hold.
func opaque(t *taskraftv1.TaskSpec) bool {
	return t.GetPayloadBlob() != "" || !utf8.Valid(t.GetPayload()) || bytes.ContainsAny(t.GetPayload(), "\x00\r")
}

// A browser changes a value even if nobody edits it: a text area turns carriage returns into line
// breaks, and an input drops both.
var (
	inTextArea = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x00", "\ufffd")
	inInput    = strings.NewReplacer("\r", "", "\n", "", "\x00", "\ufffd")
)

// editTask applies the edited fields to task, which is the JSON form of old. Everything else keeps its
// exact bytes.
func (f *scheduleForm) editTask(task map[string]any, old *taskraftv1.TaskSpec) {
	shown := typedTask(old)
	edited := func(name string, browser *strings.Replacer) bool {
		return f.Has(name) && browser.Replace(f.Get(name)) != browser.Replace(shown[name])
	}
	if edited("queue", inInput) {
		if task["queue"] = f.word("queue"); task["queue"] == "" {
			delete(task, "queue")
		}
	}
	cmd, kind, payload := edited("cmd", inTextArea), edited("kind", inInput), edited("payload", inTextArea)
	if !cmd && !kind && !payload {
		return
	}
	typed := f.task()
	take := func(names ...string) {
		for _, name := range names {
			if task[name] = typed[name]; task[name] == nil {
				delete(task, name)
			}
		}
	}
	switch was, is := shown["cmd"] != "", typed["cmd"] != nil; {
	case was && is:
		task["payload"] = f.editedCommand(old.GetPayload(), shown["cmd"])
	case was || is:
		take("cmd", "kind", "payload", "content_type")
	default:
		if kind {
			take("kind")
		}
		if payload {
			take("payload")
		}
		if t := old.GetContentType(); payload && (t == "" || t == "application/json" || opaque(old)) {
			take("content_type")
		}
	}
}

// editedCommand returns a command's payload with the form's arguments. It keeps the environment, the
// directory and the standard input, which the form does not show.
func (f *scheduleForm) editedCommand(payload []byte, shown string) []byte {
	if strings.Contains(shown, "\r") {
		f.wrong("cmd", "This command contains a carriage return, which a form cannot preserve. Change it with taskraft schedule create --replace.")
	}
	argv, err := cmdline.Split(f.Text("cmd"))
	if err != nil {
		f.wrong("cmd", upper(err.Error()))
	}
	fields := make(map[string]any)
	_ = json.Unmarshal(payload, &fields) // cmdline.FromPayload has read it
	fields["argv"] = argv
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false) // as in every other command's payload
	_ = enc.Encode(fields)   // decoded JSON always encodes
	return bytes.TrimSpace(out.Bytes())
}
