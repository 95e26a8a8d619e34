package client

import (
	"fmt"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
)

// The masters validate every field. The client checks only for errors that cannot reach them:
// options that exclude each other, and strings that are not UTF-8. Protobuf rejects such strings
// with INTERNAL, which would leave it unknown whether the call took effect.

func fieldError(name, format string, args ...any) Field {
	return Field{Name: name, Description: fmt.Sprintf(format, args...)}
}

// check returns the invalid fields of t. prefix is prepended to the field names.
func (t *Task) check(prefix string) []Field {
	var bad []Field
	if t.Delay != 0 && !t.RunAt.IsZero() {
		bad = append(bad, fieldError(prefix+"run_at", "got both delay and run_at, want one"))
	}
	if len(t.Payload) > blobcall.AlwaysInlineBytes {
		bad = t.checkLargePayload(bad, prefix)
	}
	if t.Broadcast != nil || len(t.OnSuccess)+len(t.OnDead)+len(t.FollowUp)+len(t.Require)+len(t.Labels)+len(t.Needs) > 0 {
		bad = t.checkCollections(bad, prefix)
	}
	bad = t.checkPlain(bad, prefix)
	if isText(t.Queue) && isText(t.Traceparent) && isText(t.Tracestate) {
		return bad
	}
	return checkText(bad, prefix+"queue", t.Queue, prefix+"traceparent", t.Traceparent, prefix+"tracestate", t.Tracestate)
}

func (t *Task) checkLargePayload(bad []Field, prefix string) []Field {
	switch err := blobcall.CheckSize(t.Payload, t.ContentType); {
	case t.Broadcast != nil:
		return checkInline(bad, prefix+"payload", "broadcast", t.Payload)
	case err != nil:
		return append(bad, fieldError(prefix+"payload", "%v", err))
	case t.PayloadBlob != "":
		return append(bad, fieldError(prefix+"payload_blob", "got both payload and payload_blob, want one"))
	}
	return bad
}

// checkInline checks the size of data that must be sent inline, because it cannot become a blob. It
// appends an error to bad if the data is so large that the request might not even reach the
// masters' own validation. subject names the owner of the data in that error, such as "broadcast",
// "schedule" or "signal".
func checkInline(bad []Field, name, subject string, data []byte) []Field {
	if len(data) <= blobcall.MaxInlineBytes {
		return bad
	}
	return append(bad, fieldError(name, "got %d bytes, want at most %d with the masters' defaults: a %s cannot have a large payload", len(data), blobcall.AlwaysInlineBytes, subject))
}

// isText reports whether s is valid UTF-8. It avoids a function call for the empty string, because
// most strings of a task are empty.
func isText(s string) bool { return s == "" || utf8.ValidString(s) }

// checkCollections appends the errors in the lists and maps of t to bad. It is separate from check
// because most tasks have neither.
func (t *Task) checkCollections(bad []Field, prefix string) []Field {
	bad = append(bad, checkCallbacks(prefix+"on_success", t.OnSuccess)...)
	bad = append(bad, checkCallbacks(prefix+"on_dead", t.OnDead)...)
	bad = append(bad, checkCallbacks(prefix+"follow_up", t.FollowUp)...)
	bad = append(bad, t.Broadcast.check(prefix)...)
	for key, value := range t.Require {
		bad = checkText(bad, prefix+"require", key, prefix+"require", value)
	}
	for key, value := range t.Labels {
		bad = checkText(bad, prefix+"labels", key, prefix+"labels", value)
	}
	for name := range t.Needs {
		bad = checkText(bad, prefix+"needs", name)
	}
	return bad
}

// checkCallbacks returns the invalid fields of a list of callbacks. name is the field name of the
// list.
func checkCallbacks(name string, tasks []Task) []Field {
	var bad []Field
	for i := range tasks {
		if payload := tasks[i].Payload; len(payload) > blobcall.MaxInlineBytes {
			bad = checkInline(bad, fmt.Sprintf("%s[%d].payload", name, i), "callback", payload)
		} else if tasks[i].check("") != nil {
			bad = append(bad, tasks[i].check(fmt.Sprintf("%s[%d].", name, i))...)
		}
	}
	return bad
}

// checkText takes pairs of a field name and a value, and appends an error to bad for each value
// that is not valid UTF-8.
func checkText(bad []Field, namesAndValues ...string) []Field {
	for i := 0; i < len(namesAndValues); i += 2 {
		if !utf8.ValidString(namesAndValues[i+1]) {
			bad = append(bad, fieldError(namesAndValues[i], "got %.64q, want UTF-8", namesAndValues[i+1]))
		}
	}
	return bad
}
