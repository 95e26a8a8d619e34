package runs

import (
	"cmp"
	"regexp"
)

// A run has two marks by which a later run finds it. Each mark is a label of the run's tasks. If
// the user's own labels leave no room for a mark, the names of the run's batches hold it instead.
const (
	// LineLabel holds the digest of the command line without its inputs.
	LineLabel = "run-line"
	// DigestLabel holds the digest of all commands. It is absent if the run was started with
	// --resume.
	DigestLabel = "run-digest"
)

// MaxLabels is the masters' limit for the labels of a task.
const MaxLabels = 16

var markInName = regexp.MustCompile(` (` + LineLabel + `|` + DigestLabel + `)=([0-9a-f]{16})`)

// RunMarks holds the values of a run's marks. A field is empty if the run lacks that mark.
type RunMarks struct {
	Line   string // see LineLabel
	Digest string // see DigestLabel
}

// FormatMark returns the text that records a mark in a batch's name. key is LineLabel or
// DigestLabel, and value has 16 hexadecimal digits.
func FormatMark(key, value string) string { return " " + key + "=" + value }

// ParseMarks returns the marks of a run, given the labels of one of its tasks and the name of one
// of its batches.
func ParseMarks(labels map[string]string, batchName string) RunMarks {
	inName := make(map[string]string)
	for _, match := range markInName.FindAllStringSubmatch(batchName, -1) {
		inName[match[1]] = match[2]
	}
	return RunMarks{
		Line:   cmp.Or(labels[LineLabel], inName[LineLabel]),
		Digest: cmp.Or(labels[DigestLabel], inName[DigestLabel]),
	}
}
