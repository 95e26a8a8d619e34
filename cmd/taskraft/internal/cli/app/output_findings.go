package app

import (
	"io"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
)

// PrintFindings prints one line for each finding, the most severe first. It returns a silent error
// with exit code 1 if the findings include a problem.
func (a *App) PrintFindings(l *healthcheck.List) error {
	l.Finish()
	name := "healthy"
	if !l.Healthy {
		name = "unhealthy"
	}
	err := a.Printer().PrintObject(l, name, func(w io.Writer) error { return writeFindings(w, l) })
	if err == nil && !l.Healthy {
		return exit.Silent(exit.Error)
	}
	return err
}

func writeFindings(w io.Writer, l *healthcheck.List) error {
	for _, f := range l.Findings {
		line := f.Severity + "  " + f.Check + ": "
		if f.Who != "" {
			line += f.Who + " "
		}
		line += f.Text
		if f.Do != "" {
			line += "; " + f.Do
		}
		if err := show.Line(w, 4, "%s", show.Clean(line)); err != nil {
			return err
		}
	}
	if !l.Healthy {
		return nil
	}
	return show.Line(w, 4, "healthy: %s", l.Summary)
}
