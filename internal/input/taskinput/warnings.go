package taskinput

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// checkBase64 reports a base64 value of m that the user may have meant as plain text. That is an
// error for a strict reader, and otherwise a warning. A binary content type removes the doubt.
func (r *reader) checkBase64(path string, raw []byte, m protoreflect.Message) error {
	if f := m.Descriptor().Fields().ByName("content_type"); f != nil && isBinaryType(m.Get(f).String()) {
		return nil
	}
	s, ok := decodeString(raw)
	s = lineBreakRemover.Replace(s)
	if !ok || !looksLikeWords(s, len(s)/5) {
		return nil
	}
	data, err := base64.RawURLEncoding.DecodeString(strings.ReplaceAll(s, "/", "_"))
	if err != nil || !isBinary(data) {
		return nil
	}
	advice := "encode it in base64"
	if len(s) <= maxShownBytes {
		advice = fmt.Sprintf("write %q", base64.StdEncoding.EncodeToString([]byte(s)))
	}
	if path == "payload" || strings.HasSuffix(path, ".payload") {
		advice = `use the key "text"`
	}
	bytes := fmt.Sprintf("% x", data[:min(len(data), 8)])
	if len(data) > 8 {
		bytes += " …"
	}
	if r.isStrict {
		return fieldError(path, "%s would be decoded as base64, to the bytes %s; %s for the text itself, or set a content_type such as application/octet-stream", quoteClipped(s), bytes, advice)
	}
	r.warn(path, "%s is decoded as base64, to the bytes %s; %s for the text itself", quoteClipped(s), bytes, advice)
	return nil
}

func isBinaryType(contentType string) bool {
	return contentType != "" && !strings.HasPrefix(contentType, "text/") && !strings.HasPrefix(contentType, jsonContentType)
}

// needsSecondPass reports whether a message that protojson has accepted must be decoded again by
// this package's own reader, which detects likely mistakes. That is the case if some base64 in it
// may have been plain text, if a task has nothing to run, or if a filter may have an empty
// condition. It inspects only the decoded message, so it costs almost nothing.
func needsSecondPass(m proto.Message) bool {
	switch m := m.(type) {
	case *taskraftv1.TaskSpec:
		return anyTaskNeedsSecondPass(m)
	case *taskraftv1.SubmitTasksRequest:
		return anyTaskNeedsSecondPass(m.GetTasks()...)
	case *taskraftv1.SubmitBatchRequest:
		return anyTaskNeedsSecondPass(m.GetTasks()...) || anyTaskNeedsSecondPass(m.GetBatch().GetFollowUp()...) || anyTaskNeedsSecondPass(m.GetBatch().GetOnSuccess()...)
	case *taskraftv1.RetryDeadRequest: // an empty condition decodes like a missing one
		return true
	case *taskraftv1.CreateScheduleRequest:
		return anyTaskNeedsSecondPass(m.GetSpec().GetTask())
	case *taskraftv1.CompleteTaskRequest:
		return mayBePlainText(m.GetCompletion().GetResult()) || anyTaskNeedsSecondPass(m.GetCompletion().GetFollowUp()...)
	case *taskraftv1.ReportTasksRequest:
		return slices.ContainsFunc(m.GetCompletions(), func(c *taskraftv1.Completion) bool {
			return mayBePlainText(c.GetResult()) || anyTaskNeedsSecondPass(c.GetFollowUp()...)
		}) || slices.ContainsFunc(m.GetFailures(), func(f *taskraftv1.Failure) bool { return mayBePlainText(f.GetResult()) })
	case *taskraftv1.FailTaskRequest:
		return mayBePlainText(m.GetFailure().GetResult())
	}
	return false
}

func anyTaskNeedsSecondPass(tasks ...*taskraftv1.TaskSpec) bool {
	for _, t := range tasks {
		// The task has nothing to run. Its JSON may have had "cmd": "", which is an error that
		// protojson does not detect.
		if t.GetKind() == "" && t.GetCmd() == "" && len(t.GetPayload()) == 0 {
			return true
		}
		if mayBePlainText(t.GetPayload()) || anyTaskNeedsSecondPass(slices.Concat(t.GetOnSuccess(), t.GetOnDead(), t.GetFollowUp())...) {
			return true
		}
	}
	return false
}

// mayBePlainText reports whether data may be the result of decoding plain text as base64. It
// inspects only the first bytes, and skips an incomplete last group, whose base64 may have been
// written differently.
func mayBePlainText(data []byte) bool {
	data = data[:min(len(data), 96)]
	return len(data) > 0 && isBinary(data) && looksLikeWords(base64.RawURLEncoding.EncodeToString(data[:len(data)/3*3]), len(data)/3+1)
}

// isBinary reports whether data is invalid UTF-8 or contains unprintable characters.
func isBinary(data []byte) bool {
	for len(data) > 0 && data[0] >= ' ' && data[0] <= '~' { // fast path, because most payloads are printable ASCII
		data = data[1:]
	}
	return !utf8.Valid(data) || bytes.ContainsFunc(data, func(c rune) bool { return !unicode.IsPrint(c) && !unicode.IsSpace(c) })
}

// looksLikeWords reports whether s looks like words, numbers or names rather than like base64,
// which mixes upper case, lower case and digits. That is so if s does not have both cases, or
// switches between the three classes at most maxChanges times.
func looksLikeWords(s string, maxChanges int) bool {
	const upper, lower, digit = 1, 2, 4
	changes := 0
	last := 0
	all := 0
	for i := range len(s) {
		class := 0
		switch c := s[i]; {
		case c >= 'A' && c <= 'Z':
			class = upper
		case c >= 'a' && c <= 'z':
			class = lower
		case c >= '0' && c <= '9':
			class = digit
		case c != '-' && c != '_' && c != '/':
			return false
		}
		// Count each switch between classes, except from upper to lower case, which is normal in a
		// capitalized word such as Ann.
		if last != 0 && class != 0 && class != last && (last != upper || class != lower) {
			changes++
		}
		if class != 0 {
			last, all = class, all|class
		}
	}
	return all&(upper|lower) != upper|lower || changes <= maxChanges
}
