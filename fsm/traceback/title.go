package traceback

import (
	"cmp"
	"slices"
	"strings"
)

// maxTitleBytes is the length of a title in bytes, at most.
const maxTitleBytes = 256

const pythonHeader = "Traceback (most recent call last)"

// Title returns what errors with the same cause have in common:
//
//	KeyError in charge (billing.py)     with a stack: the type, and the innermost frame of the application
//	import.py: exit status 1: KeyError  without one: the type, after a command's name and exit status
//	open #: no such file or directory   without a type: the first line, with # for what varies
//
// Line numbers and directories are left out, because deployments change them.
func Title(text string) string {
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

// Headline returns the first line of an error that is not empty.
func Headline(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return strings.TrimSpace(line)
}

// unwrapExceptionGroup returns a Python exception group from its first member on, and any other error as it is.
// A group's own type and stack are the same whatever went wrong inside it.
func unwrapExceptionGroup(text string) string {
	for strings.HasSuffix(leadingType(text), "ExceptionGroup") {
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

// culpritFrame returns the innermost frame of the application, or else the innermost frame. It reorders frames.
func culpritFrame(frames []Part) Part {
	if frames[0].Language == Python {
		slices.Reverse(frames)
	}
	return frames[max(slices.IndexFunc(frames, func(p Part) bool { return !p.Library }), 0)]
}

// findErrorType finds the type of an error in the lines before and after its first stack.
func findErrorType(l Language, before, after []Part) string {
	if len(before) > 0 && strings.HasPrefix(before[0].Text, pythonHeader) {
		before = after // Python's own format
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
		if name := leadingType(line); name != "" {
			return name
		}
	}
	if l == Go {
		return "panic"
	}
	return "Error"
}

// leadingType returns the name with which a line such as "KeyError: 'id'" begins, or "".
func leadingType(line string) string {
	n := prefixLen(line, func(c byte) bool { return isAlphanumeric(c) || c == '_' || c == '.' })
	if rest := line[n:]; rest == "" || strings.HasPrefix(rest, ": ") || strings.HasPrefix(rest, " (") {
		return line[:n]
	}
	return ""
}

// genericTypes are the types of errors that say nothing without their message.
var genericTypes = []string{"Error", "Exception", "RuntimeError", "RuntimeException", "StandardError"}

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
	name := leadingType(line)
	if slices.Contains(genericTypes, name) || !strings.HasSuffix(name, "Error") && !strings.HasSuffix(name, "Exception") {
		name = ""
	}
	return command + cmp.Or(name, maskVariableParts(line))
}

func truncateTitle(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxTitleBytes)], "") }
