package traceback

import (
	"cmp"
	"slices"
	"strings"
)

// maxTitleBytes is the maximum length of an error's title, not counting its status code.
const maxTitleBytes = 256

const pythonHeader = "Traceback (most recent call last)"

// Title returns a short description of an error, which is the same for errors with the same cause:
//
//	KeyError in charge (billing.py)     with a stack: the type, and the innermost frame of the application
//	import.py: exit status 1: KeyError  without a stack: the type, after a command's name and exit status
//	open #: no such file or directory   without a type: the first line, with # for the variable parts
//
// Line numbers and directories are omitted, because deployments change them. If the error's message
// has an HTTP or SMTP status code, the title ends with that code, as in ", status 404".
func Title(text string) string {
	title := TitleWithoutStatus(text)
	if status := findStatus(messageLine(unwrapExceptionGroup(text))); status != "" {
		return title + statusSeparator + status
	}
	return title
}

// TitleWithoutStatus is like Title, but never adds a status code.
func TitleWithoutStatus(text string) string {
	text = unwrapExceptionGroup(text)
	parts := Parse(text)
	start := slices.IndexFunc(parts, isFrame)
	if start < 0 {
		return truncateTitle(messageTitle(Headline(text)))
	}
	end := start
	for end < len(parts) && isFrame(parts[end]) {
		end++
	}
	name := findErrorType(parts[start].Language, parts[:start], parts[end:])
	f := culpritFrame(parts[start:end])
	if f.fromSDK {
		return truncateTitle(messageTitle(Headline(text)))
	}
	if f.Function == "" {
		return truncateTitle(name + " in " + f.File)
	}
	return truncateTitle(name + " in " + f.Function + " (" + f.File + ")")
}

// Headline returns the first non-empty line of an error.
func Headline(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return strings.TrimSpace(line)
}

// unwrapExceptionGroup returns the text of a Python exception group from its first member on. It
// returns any other error unchanged. A group's own type and stack are the same whatever failed
// inside it.
func unwrapExceptionGroup(text string) string {
	for strings.HasSuffix(leadingErrorTypeName(text), "ExceptionGroup") {
		_, rest, _ := strings.Cut(text, "\n\nMember 1 of ")
		member, ok := strings.CutPrefix(strings.TrimLeft(rest, digits), ": ")
		if !ok {
			break
		}
		text = member
	}
	return text
}

func isFrame(p Part) bool { return p.Language != 0 }

// culpritFrame returns the innermost frame of the application, or else the innermost frame. It may
// reverse frames in place.
func culpritFrame(frames []Part) Part {
	if frames[0].Language == Python {
		slices.Reverse(frames)
	}
	return frames[max(slices.IndexFunc(frames, func(p Part) bool { return !p.Library }), 0)]
}

// findErrorType finds the type of an error in the lines before and after its first stack.
func findErrorType(l Language, before, after []Part) string {
	if len(before) > 0 && strings.HasPrefix(before[0].Text, pythonHeader) {
		// A Python traceback names the error's type after the stack, so search the lines there.
		before = after
	}
	for _, p := range before {
		line := strings.TrimSpace(p.Text)
		if l == Go {
			if _, message, ok := strings.Cut(line, "runtime error: "); ok {
				return "panic: " + maskVariableParts(message)
			}
			break
		}
		line = strings.TrimPrefix(strings.TrimPrefix(line, "Caused by: "), "Caused by ")
		if name := leadingErrorTypeName(line); name != "" {
			return name
		}
	}
	if l == Go {
		return "panic"
	}
	return "Error"
}

// leadingErrorTypeName returns the type name at the start of a line such as "KeyError: 'id'", or "" if there
// is none.
func leadingErrorTypeName(line string) string {
	n := prefixLen(line, func(c byte) bool { return isAlphanumeric(c) || c == '_' || c == '.' })
	if rest := line[n:]; rest == "" || strings.HasPrefix(rest, ": ") || strings.HasPrefix(rest, " (") {
		return line[:n]
	}
	return ""
}

// uninformativeErrorTypes are the error types that carry no information without their message.
var uninformativeErrorTypes = []string{"Error", "Exception", "RuntimeError", "RuntimeException", "StandardError"}

// messageTitle returns the title of an error that has no stack.
func messageTitle(line string) string {
	if rest, ok := strings.CutPrefix(line, "TaskDead: task "); ok {
		if child, ok := strings.CutPrefix(strings.TrimLeft(rest, digits), " is DEAD: "); ok {
			return "TaskDead: " + messageTitle(child)
		}
	}
	command := ""
	if name, rest, ok := strings.Cut(line, ": exit status "); ok && !strings.Contains(name, " ") {
		n := prefixLen(rest, isDigit)
		command, line = baseName(name)+": exit status "+rest[:n], rest[n:]
		if line, ok = strings.CutPrefix(line, ": "); ok {
			command += ": "
		} else if line != "" {
			command += " "
		}
	}
	name := leadingErrorTypeName(line)
	if slices.Contains(uninformativeErrorTypes, name) || (!strings.HasSuffix(name, "Error") && !strings.HasSuffix(name, "Exception")) {
		name = ""
	}
	return command + cmp.Or(name, maskVariableParts(line))
}

func truncateTitle(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxTitleBytes)], "") }
