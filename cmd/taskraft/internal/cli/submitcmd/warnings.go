package submitcmd

import (
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// Warnings shows the first warnings about what files say, and counts the others.
type Warnings struct {
	App *app.App
	n   int
}

// shownWarnings are enough to see what is wrong with a file.
const shownWarnings = 5

// Add reports the warnings about one record.
func (w *Warnings) Add(at Location, texts []string) {
	for _, text := range texts {
		if w.n++; w.n <= shownWarnings {
			w.App.Warn("%s: %s", at, text)
		}
	}
}

// PrintSummary reports how many warnings were not shown.
func (w *Warnings) PrintSummary() {
	if more := w.n - shownWarnings; more > 0 {
		w.App.Warn("%s more like these", phrase.Plural(more, "value"))
	}
}
