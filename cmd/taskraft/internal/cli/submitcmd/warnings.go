package submitcmd

import (
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// Warnings prints the first few warnings about the contents of input files, and counts the rest.
type Warnings struct {
	App   *app.App
	count int
}

// maxShownWarnings is how many warnings are printed. A few are enough to see what is wrong with a
// file.
const maxShownWarnings = 5

// Add reports the warnings about one record.
func (w *Warnings) Add(location Location, texts []string) {
	for _, text := range texts {
		w.count++
		if w.count <= maxShownWarnings {
			w.App.Warn("%s: %s", location, text)
		}
	}
}

// PrintSummary prints how many warnings were not shown, if any.
func (w *Warnings) PrintSummary() {
	if more := w.count - maxShownWarnings; more > 0 {
		w.App.Warn("%s more like these", phrase.Plural(more, "value"))
	}
}
