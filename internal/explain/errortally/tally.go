package errortally

import (
	"cmp"
	"slices"
)

// DefaultSample is the number of tasks that are examined, unless the user chooses another.
const DefaultSample = 1000

// Message is one distinct error message.
type Message struct {
	Text    string `json:"message"`
	Tasks   int    `json:"count"`          // the number of examined tasks with this message
	Example uint64 `json:"example,string"` // the highest id of those tasks
}

// Tally counts messages. The zero value is empty and ready for use.
type Tally struct {
	byText   map[string]Message
	examined int
}

// Add counts the message of one task. The caller must add each task only once, and should remove
// the stack trace with traceback.Summary.
func (t *Tally) Add(task uint64, text string) {
	if t.byText == nil {
		t.byText = make(map[string]Message)
	}
	old := t.byText[text]
	t.byText[text] = Message{Text: text, Tasks: old.Tasks + 1, Example: max(old.Example, task)}
	t.examined++
}

// Examined returns the number of tasks that were added.
func (t *Tally) Examined() int { return t.examined }

// Messages returns the distinct messages, the most frequent first, and then the newest first.
func (t *Tally) Messages() []Message {
	out := make([]Message, 0, len(t.byText))
	for _, m := range t.byText {
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b Message) int {
		return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(b.Example, a.Example))
	})
	return out
}
