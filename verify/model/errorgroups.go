package model

import (
	"cmp"
	"hash/fnv"
	"regexp"
	"slices"
	"strings"
)

// errorGroup returns the id of a dead task's error group. It is the FNV-1a hash of the queue, the
// kind, and the title of the error or, without an error, the reason. From feature level 7 on, the
// error's status code replaces the last 16 bits.
func (m *Machine) errorGroup(t *Task) uint64 {
	text := t.Reason
	switch {
	case t.Error != "" && m.level >= 4:
		text = errorTitle(t.Error)
	case t.Error != "":
		text = fingerprint(t.Error)
	}
	h := fnv.New64a()
	for _, part := range []string{t.Queue, t.Kind, text} {
		h.Write([]byte(part + "\xff"))
	}
	if status := errorStatus(t.Error); status != 0 && m.level >= 7 {
		return h.Sum64()>>16<<16 + status
	}
	return max(h.Sum64(), 1)
}

// variableParts matches quoted strings, hexadecimal words and numbers. Below feature level 4,
// errors that differ only in these parts belong to the same error group.
var variableParts = regexp.MustCompile(`"[^"]*"|'[^']*'|` + "`[^`]*`" + `|\b0x\w+|\b[0-9A-Fa-f-]{8,}\b|[0-9]+`)

func fingerprint(text string) string {
	text = variableParts.ReplaceAllStringFunc(text, func(part string) string {
		if strings.ContainsAny(part, "0123456789\"'`") {
			return "#"
		}
		return part
	})
	return strings.Join(strings.Fields(text), " ")
}

// stackFormat describes the stack traces of one language. The frame pattern has the submatches
// "function" and "file".
type stackFormat struct {
	frame, library *regexp.Regexp
	innermostLast  bool
}

var (
	pythonStack = stackFormat{
		regexp.MustCompile(`(?m)^  File "(?:.*[/\\])?(?P<file>.*)", line \d+, in (?P<function>.*)\n?(?:    .*\n?)*`),
		regexp.MustCompile(`^.*(/(site|dist)-packages/|/lib(64)?/python3|\\Lib\\|File "<)`), true,
	}
	nodeStack = stackFormat{
		regexp.MustCompile(`(?m)^    at (?:async )?(?:(?:Object\.)?(?P<function>[^(\n]*?)(?: \[as .*\])? \()?(?:.*[/\\])?(?P<file>.*?)(?::\d+:\d+)?\)?$\n?`),
		regexp.MustCompile(`[ (]node:|[/\\]node_modules[/\\]|sdk.typescript.dist[/\\]|\D\)\s*$`), false,
	}
	goStack = stackFormat{
		regexp.MustCompile(`(?m)^(?:\S*/)?(?P<function>\S*)\(.*\)\n\t(?:.*/)?(?P<file>.*\.go):.*\n?`),
		regexp.MustCompile(`^(panic\(|(runtime|image|net|encoding|reflect|sync|strings|slices)[./]|github.com/taskraft/taskraft/(worker|task\.|client\.))|@v|/vendor/`), false,
	}

	exceptionGroupPrefix = regexp.MustCompile(`(?s)^[\w.]*ExceptionGroup: .*?\n\nMember 1 of \d+: `)
	deadChild            = regexp.MustCompile(`^TaskDead: task \d+ is DEAD: `)
	sdkFrame             = regexp.MustCompile(`^    at .*(node_modules.taskraft|sdk.typescript.dist)[/\\]`)
	errorType            = regexp.MustCompile(`(?m)^(?:Caused by:? )?([\w.]+)(?:: | \(|$)`)
	runtimeError         = regexp.MustCompile(`^.*runtime error: (.*)`)
	exitStatus           = regexp.MustCompile(`^(?:\S*[/\\])?(\S*: exit status \d+(?:: )?)(.*)`)
	specificType         = regexp.MustCompile(`^([\w.]+(?:Error|Exception))(?:: | \(|$)`)
	wordPattern          = regexp.MustCompile(`"[^"]*"|\B'[^']*'|` + "`[^`]*`" + `|/(?:\S*[^\s:,;.)])?|[\w./\\@+-]*[\w/\\@+-]`)
	variableWord         = regexp.MustCompile(`^["'/` + "`" + `]|[0-9@\\]|\.[a-z]|/.*/`)
)

// errorTitle returns the type of an error and the application's innermost frame. Without a stack
// trace it returns a specific error type, or else the constant words of the first line.
func errorTitle(text string) string {
	if head := exceptionGroupPrefix.FindString(text); head != "" {
		return errorTitle(text[len(head):])
	}
	for _, f := range []*stackFormat{&pythonStack, &nodeStack, &goStack} {
		if place := f.culpritFrame(text); place != "" {
			return f.errorType(text) + " in " + place
		}
	}
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if head := deadChild.FindString(line); head != "" {
		return "TaskDead: " + errorTitle(line[len(head):])
	}
	command := ""
	if m := exitStatus.FindStringSubmatch(line); m != nil {
		command, line = m[1], m[2]
	}
	if m := specificType.FindStringSubmatch(line); m != nil && !slices.Contains([]string{"RuntimeError", "RuntimeException", "StandardError"}, m[1]) {
		return command + m[1]
	}
	return command + maskVariableWords(line)
}

// culpritFrame describes the application's innermost frame in the first stack trace. If there is no
// such frame, it uses the innermost frame. It returns "" if that frame is the SDK's, or if there is
// no stack trace.
func (f *stackFormat) culpritFrame(text string) string {
	at := f.frame.FindStringIndex(text)
	if at == nil {
		return ""
	}
	stack, _, _ := strings.Cut(text[at[0]:], "\n\n")
	frames := f.frame.FindAllStringSubmatch(stack, -1)
	if f.innermostLast {
		slices.Reverse(frames)
	}
	appFrame := slices.IndexFunc(frames, func(m []string) bool { return strings.HasPrefix(m[0], "main.") || !f.library.MatchString(m[0]) })
	m := frames[max(appFrame, 0)]
	if sdkFrame.MatchString(m[0]) {
		return ""
	}
	function, file := m[f.frame.SubexpIndex("function")], m[f.frame.SubexpIndex("file")]
	if function == "" {
		return file
	}
	return function + " (" + file + ")"
}

func (f *stackFormat) errorType(text string) string {
	if f != &goStack {
		text = strings.TrimPrefix(text, "Traceback (most recent call last):")
		return cmp.Or(append(errorType.FindStringSubmatch(text), "", "")[1], "Error")
	}
	if m := runtimeError.FindStringSubmatch(text); m != nil {
		return "panic: " + maskVariableWords(m[1])
	}
	return "panic"
}

func maskVariableWords(line string) string {
	line = wordPattern.ReplaceAllStringFunc(line, func(token string) string {
		if variableWord.MatchString(token) {
			return "#"
		}
		return token
	})
	return strings.Join(strings.Fields(line), " ")
}
