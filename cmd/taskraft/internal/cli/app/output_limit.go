package app

import (
	"errors"
	"iter"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// PrintLimited prints up to limit items, or all items if limit is 0, and closes the list. It reports
// on stderr if there are more items. If there are none, it prints emptyText there, for humans only.
func PrintLimited[T any](a *App, list *show.List[T], items iter.Seq2[T, error], limit int, emptyText string) error {
	for item, err := range items {
		if err == nil && limit > 0 && list.Count() == limit {
			defer a.ReportLimit(limit)
			break
		}
		if err == nil {
			err = list.Add(item)
		}
		if err != nil {
			return errors.Join(list.Close(), err)
		}
	}
	if list.Count() == 0 && a.Printer().IsHumanReadable() {
		a.Info("%s", emptyText)
	}
	return list.Close()
}

// ReportLimit tells the user that --limit has cut a list. Call it after the list is printed.
func (a *App) ReportLimit(limit int) {
	a.Info("… and more: the first %d are shown; --limit 0 shows all", limit)
}
