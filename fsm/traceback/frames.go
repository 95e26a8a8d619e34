package traceback

import (
	"slices"
	"strings"
)

// Language is the format of a stack frame.
type Language uint8

// The languages. Python prints the innermost frame last, and the others print it first.
const (
	Python Language = iota + 1
	Node
	Go
)

// Part is one stack frame of an error, or one line that belongs to no frame.
type Part struct {
	Text     string   // the part's lines, with their line breaks
	Language Language // 0 if the part is not a frame
	Function string   // empty if the function is anonymous
	File     string   // without its directory
	Library  bool     // the frame belongs to the language's runtime, a dependency or the SDK

	fromSDK bool // the frame belongs to the TypeScript SDK, whose errors may have no application frame
}

// Parse splits an error into parts. Concatenating their texts gives the error.
func Parse(text string) []Part {
	var parts []Part
	lines := slices.Collect(strings.Lines(text))
	for len(lines) > 0 {
		p, n := parsePythonFrame(lines)
		if n == 0 {
			p, n = parseNodeFrame(lines[0])
		}
		if n == 0 {
			p, n = parseGoFrame(lines)
		}
		n = max(n, 1)
		p.Text = strings.Join(lines[:n], "")
		parts, lines = append(parts, p), lines[n:]
	}
	return parts
}

// parsePythonFrame parses ` File "FILE", line N, in FUNCTION` and the source lines below it. It
// returns the frame and its number of lines, which is 0 if lines does not start with such a frame.
func parsePythonFrame(lines []string) (Part, int) {
	rest, ok := strings.CutPrefix(lines[0], `  File "`)
	file, rest, hasLine := strings.Cut(rest, `", line `)
	if !ok || !hasLine {
		return Part{}, 0
	}
	_, function, _ := strings.Cut(rest, ", in ")
	n := 1
	for n < len(lines) && (strings.HasPrefix(lines[n], "    ") || strings.HasPrefix(lines[n], "  [Previous line")) {
		n++
	}
	generated := strings.HasPrefix(file, "<") // <string>, <template> and <frozen os> are not files of the application
	library := generated || containsAny(file, "/site-packages/", "/dist-packages/", "/lib/python3", "/lib64/python3", `\Lib\`)
	return Part{Language: Python, Function: strings.TrimSpace(function), File: baseName(file), Library: library}, n
}

// parseNodeFrame parses ` at FUNCTION (FILE:LINE:COLUMN)` or ` at FILE:LINE:COLUMN`. It returns the
// frame and 1, or 0 if the line is not such a frame.
func parseNodeFrame(line string) (Part, int) {
	rest, ok := strings.CutPrefix(line, "    at ")
	if !ok {
		return Part{}, 0
	}
	rest = strings.TrimPrefix(strings.TrimSpace(rest), "async ")
	function, location, named := strings.Cut(rest, " (")
	if !named {
		function, location = "", rest
	}
	function, _, _ = strings.Cut(strings.TrimPrefix(function, "Object."), " [as ")
	file, hasColumn := cutNumberSuffix(strings.TrimSuffix(location, ")"))
	file, hasLine := cutNumberSuffix(file)
	hasLocation := hasColumn && hasLine
	if !hasLocation && !named {
		return Part{}, 0
	}
	// npm installs a local checkout as a symbolic link, and Node.js prints the link's target.
	sdk := containsAny(strings.ReplaceAll(file, `\`, "/"), "/node_modules/taskraft/", "/sdk/typescript/dist/")
	library := sdk || !hasLocation || strings.HasPrefix(file, "node:") || containsAny(file, "/node_modules/", `\node_modules\`)
	return Part{Language: Node, Function: function, File: baseName(file), Library: library, fromSDK: sdk}, 1
}

// goStdlibRoots lists the first path elements of Go's standard library. Testing for a missing dot
// would not work, because an application's module path may have no dot either.
var goStdlibRoots = strings.Fields(`archive bufio bytes cmp compress container context crypto database encoding errors fmt go hash html
	image internal io iter log maps math mime net os panic path reflect regexp runtime slices sort strconv strings sync syscall
	testing text time unicode unique`)

// parseGoFrame parses `FUNCTION(ARGUMENTS)` and, on the next line after a tab, `FILE.go:LINE
// +0x1d`. It returns the frame and 2, or 0 if lines does not start with such a frame.
func parseGoFrame(lines []string) (Part, int) {
	if len(lines) < 2 || !strings.HasPrefix(lines[1], "\t") {
		return Part{}, 0
	}
	file, _, ok := strings.Cut(lines[1][1:], ".go:")
	function := strings.TrimSpace(lines[0])
	if !ok {
		return Part{}, 0
	}
	if i := strings.LastIndexByte(function, '('); i >= 0 && strings.HasSuffix(function, ")") {
		function = function[:i]
	}
	root, _, _ := strings.Cut(function, "/")
	if root == function {
		root, _, _ = strings.Cut(function, ".")
	}
	const sdk = "github.com/taskraft/taskraft/"
	library := root != "main" && (slices.Contains(goStdlibRoots, root) || containsAny(file, "@v", "/vendor/") ||
		containsAny(function, "created by ", sdk+"worker", sdk+"task.", sdk+"client."))
	return Part{Language: Go, Function: baseName(function), File: baseName(file) + ".go", Library: library}, 2
}

// cutNumberSuffix removes a colon and a number from the end of s.
func cutNumberSuffix(s string) (string, bool) {
	rest := strings.TrimRight(s, digits)
	if before, ok := strings.CutSuffix(rest, ":"); ok && rest != s {
		return before, true
	}
	return s, false
}

func baseName(path string) string { return path[strings.LastIndexAny(path, `/\`)+1:] }

func containsAny(s string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(s, part) })
}
