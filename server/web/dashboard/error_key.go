package dashboard

import (
	"fmt"
	"regexp"

	"github.com/taskraft/taskraft/fsm"
)

// causeID identifies a cause, which is one row of the Errors page.
type causeID struct {
	Title string
	Kind  string // set only if the title is vague
}

// vagueTitle matches the titles that unrelated handlers have in common.
var vagueTitle = regexp.MustCompile(`^(?:` +
	`\(no message\)` +
	`|[\w.]*(?:Error|Exception)` + // a type without a stack
	`|(?:Error|Exception|RuntimeError) in .* \(.*\)` + // a type that means nothing without its message
	`|[\w.]+ in [^()]*\.[cm]?[jt]sx?` + // an anonymous function
	`|[\w.]+ in (?:\S*\.)?(?:handler|_|<\w+>) \(.*\)` + // an inline handler, <lambda> or <anonymous>
	`)$`)

// newCauseID returns the id of the cause for an error title and a task kind. Tasks of different
// kinds share a cause only if the title is specific. Node.js, for example, names every inline
// handler Task.handler.
func newCauseID(kind, title string) causeID {
	if !vagueTitle.MatchString(title) {
		kind = ""
	}
	return causeID{title, kind}
}

// Key returns an identifier for the cause that is the same on every master.
func (c causeID) Key() string { return fmt.Sprintf("%016x", fsm.GroupID("", c.Kind, c.Title)) }

// To returns the URL of the cause's page.
func (c causeID) To() string { return "ui/errors/" + c.Key() }
