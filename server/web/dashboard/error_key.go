package dashboard

import (
	"fmt"
	"regexp"

	"github.com/taskraft/taskraft/fsm"
)

// causeID identifies a distinct error, which is one row of the Errors page.
type causeID struct {
	Title string
	// Kind is the task kind. It is set only if Title alone is too generic to identify the error.
	Kind string
}

// vagueTitle matches error titles that are too generic to identify an error, because unrelated task
// handlers can produce them.
var vagueTitle = regexp.MustCompile(`^(?:` +
	`\(no message\)|attempt timed out` +
	`|[\w.]*(?:Error|Exception)` + // only an exception type, without a stack frame
	`|(?:Error|Exception|RuntimeError) in .* \(.*\)` + // a catch-all exception type, such as RuntimeError
	`|[\w.]+ in [^()]*\.[cm]?[jt]sx?` + // an anonymous function
	`|[\w.]+ in (?:\S*\.)?(?:handler|_|<\w+>) \(.*\)` + // an inline handler, <lambda> or <anonymous>
	`)$`)

// newCauseID returns the id of the error with this title in a task of this kind. Normally the title
// alone identifies the error. If the title is generic, the kind is part of the id. For example,
// Node.js gives every inline handler the name Task.handler, so unrelated errors get the same title.
func newCauseID(kind, title string) causeID {
	if !vagueTitle.MatchString(title) {
		kind = ""
	}
	return causeID{title, kind}
}

// Key returns a string that identifies the error, and is the same on every master.
func (c causeID) Key() string { return fmt.Sprintf("%016x", fsm.GroupID("", c.Kind, c.Title)) }

// To returns the URL of the error's page.
func (c causeID) To() string { return "ui/errors/" + c.Key() }
