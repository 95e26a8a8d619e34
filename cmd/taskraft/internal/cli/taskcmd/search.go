package taskcmd

import (
	"context"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// searchTasks calls visit for up to limit tasks, or for all tasks if limit is 0. --call-timeout
// applies to each page. more reports whether further tasks may match, and warned whether the
// masters returned a warning, which is printed. A long search shows its progress on a terminal.
func searchTasks(ctx context.Context, a *app.App, c *client.Client, s client.Search, limit int, visit func(*taskraftv1.Task) error, opts ...client.ReadOption) (more, warned bool, err error) {
	const pageSize = 500
	found := 0
	for {
		s.Size = pageSize
		if limit > 0 {
			s.Size = min(pageSize, limit-found)
		}
		callCtx, cancel := a.CallContext(ctx)
		page, err := c.Search(callCtx, s, opts...)
		cancel()
		if err != nil {
			return false, warned, err
		}
		for _, t := range page.GetTasks() {
			if err := visit(t); err != nil {
				return false, warned, err
			}
		}
		if page.GetWarning() != "" && !warned {
			warned = true
			a.Warn("%s", page.GetWarning())
		}
		found, s.Token = found+len(page.GetTasks()), page.GetNextPageToken()
		if s.Token == "" || (limit > 0 && found >= limit) {
			return s.Token != "", warned, nil
		}
		if page.GetSearchedTo() != 0 && app.IsTerminal(a.Err) {
			a.Info("searched back to task %d: %d found so far", page.GetSearchedTo(), found)
		}
	}
}
